# Defines the .deb and .rpm packages. build.sh runs nfpm in a directory that has stage/ (the unpacked archive) and package/ (this directory).
name: pharos
arch: ${ARCH}
version: ${VERSION}
release: ${RELEASE}
section: net
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |
  Clustered time-series database, a drop-in replacement for Prometheus and Alertmanager
  Pharos scrapes targets, accepts remote write, serves PromQL queries,
  evaluates rules and sends notifications. It is a single binary that runs
  standalone or as a cluster of identical nodes.

contents:
  - {src: stage/pharos, dst: /usr/bin/pharos, file_info: {mode: 0755}}
  - {src: stage/pharos.service, dst: /usr/lib/systemd/system/pharos.service}
  - {src: stage/prometheus.yml, dst: /etc/pharos/prometheus.yml, type: config|noreplace}
  - {src: stage/rules/, dst: /etc/pharos/rules/, type: config|noreplace}
  # Not world-readable, because it may contain object store credentials. systemd reads it as root.
  - {src: package/pharos.default, dst: /etc/default/pharos, type: config|noreplace, file_info: {mode: 0640}}
  - {src: stage/alertmanager.yml, dst: /usr/share/pharos/alertmanager.yml}
  - {src: package/enable-alerting, dst: /usr/share/pharos/enable-alerting, file_info: {mode: 0755}}
  - {src: stage/grafana/, dst: /usr/share/pharos/grafana/}
  - {src: stage/man/, dst: /usr/share/man/man1/}
  - {src: stage/completions/pharos.bash, dst: /usr/share/bash-completion/completions/pharos}
  - {src: stage/completions/_pharos, dst: /usr/share/zsh/vendor-completions/_pharos, packager: deb}
  - {src: stage/completions/_pharos, dst: /usr/share/zsh/site-functions/_pharos, packager: rpm}
  - {src: stage/completions/pharos.fish, dst: /usr/share/fish/vendor_completions.d/pharos.fish}
  - {src: stage/LICENSE, dst: /usr/share/doc/pharos/copyright}
  # A node that does not start cannot serve the manual, and its error names a page of it.
  - {src: stage/docs/, dst: /usr/share/doc/pharos/docs, type: tree}
  # rpm removes only the directories that a package lists.
  - {dst: /etc/pharos, type: dir, packager: rpm}
  - {dst: /etc/pharos/rules, type: dir, packager: rpm}
  - {dst: /usr/share/pharos, type: dir, packager: rpm}
  - {dst: /usr/share/pharos/grafana, type: dir, packager: rpm}
  - {dst: /usr/share/doc/pharos, type: dir, packager: rpm}

overrides:
  deb:
    depends: ["libc6 (>= ${GLIBC})", libgcc-s1, passwd]
    recommends: [ca-certificates, prometheus-node-exporter]
    scripts:
      postinstall: package/deb/postinst
      preremove: package/deb/prerm
      postremove: package/deb/postrm
  rpm:
    depends: ["glibc >= ${GLIBC}", libgcc, shadow-utils]
    recommends: [ca-certificates]
    scripts:
      preinstall: package/rpm/pre
      postinstall: package/rpm/post
      preremove: package/rpm/preun
      postremove: package/rpm/postun

# Distributions with the required glibc version support zstd in both formats, and it unpacks in about a second.
deb: {compression: zstd}
rpm: {compression: zstd}
