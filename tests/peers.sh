#!/usr/bin/env bash
# Installs the programs and packages that the tests need. `make peers` runs it, and the Makefile puts them on the PATH of the tests.
#   tests/peers.sh         installs what `make test` and `make test-all` need
#   tests/peers.sh --all   also installs what `make check-deploy` and `make jepsen` need
#   tests/peers.sh --long  also installs Spark, the rest of Kubernetes and the peers of tests/compat, for `make test-long`
# A failed step only prints a warning, and the tests that depend on it are skipped. With PHAROS_REQUIRE_PEERS=1 the script fails.
# Debian packages are installed system-wide, which needs root. The web UI's packages go into ui/node_modules, and the rest into PEERS.
set -uo pipefail
if [ "${PHAROS_CI_INSTALL:-1}" = 0 ]; then
	echo "Nothing is installed because PHAROS_CI_INSTALL=0."
	exit 0
fi
peers="$(realpath --canonicalize-missing "${PEERS:-${CARGO_TARGET_DIR:-target}/peers}")"
cd "$(dirname "$0")/.." || exit 1

debian_packages=(
	prometheus prometheus-alertmanager prometheus-node-exporter prometheus-pushgateway victoria-metrics
	chromium curl faketime mount openssl procps python3-venv shellcheck util-linux xz-utils
)
# The Prometheus client imports pandas for its metric classes, but only its `dataframe` extra depends on pandas.
python_packages=(adbc-driver-flightsql cramjam duckdb pandas pyarrow 'prometheus-api-client[dataframe]' pytest pytest-xdist ruff==0.17.9 mypy==2.5.0)
command -v systemd-analyze >/dev/null || debian_packages+=(systemd)

case "${1:-}" in
"") ;;
--all | --long)
	debian_packages+=(binutils buildah ca-certificates jq rpm systemd systemd-container) # make check-deploy
	debian_packages+=(e2fsprogs iproute2 nftables xfsprogs)                              # make jepsen
	python_packages+=(kubernetes-validate)
	;;
*) echo "usage: $0 [--all | --long]" >&2 && exit 2 ;;
esac
if [ "${1:-}" = --long ]; then
	command -v java >/dev/null || debian_packages+=(default-jre-headless)
	# Debian's containerd would replace the one that comes with Docker.
	command -v containerd >/dev/null || debian_packages+=(containerd)
	command -v mvn >/dev/null || debian_packages+=(maven)
	debian_packages+=(iptables libzookeeper-java)
	python_packages+=(kazoo opentelemetry-proto pyspark)
fi

# install_step WHAT COMMAND...: runs the command and shows its output only if it fails. `consequence` says what then happens.
install_step() {
	local what="$1" log="$peers/install.log"
	shift
	"$@" >"$log" 2>&1 && return
	echo "could not install $what:" >&2
	tail -n 15 "$log" | sed 's/^/    /' >&2
	[ "${PHAROS_REQUIRE_PEERS:-}" != 1 ] || exit 1
	echo "    ${consequence:-The tests that need this will be skipped.}" >&2
}

install_debian_packages() {
	local package missing=()
	for package in "${debian_packages[@]}"; do
		[ "$(dpkg-query --show --showformat='${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
	done
	[ "${#missing[@]}" -gt 0 ] || return 0
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
		echo "These packages are missing, and installing them needs root and apt-get: ${missing[*]}"
		return 1
	fi
	# The tests start the peers themselves, so the packages must not start their services.
	apt-get update -qq && RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# None of the packages needs its install scripts.
install_ui_packages() {
	[ ui/node_modules/.package-lock.json -nt ui/package-lock.json ] || npm ci --prefix ui --ignore-scripts --no-fund --no-audit
}

# Debian's Python refuses packages from PyPI, so they go into a virtual environment.
# The tests import few of the installed modules, so those are compiled on first use.
install_python_packages() {
	"$peers/venv/bin/python" -m pip install --quiet --disable-pip-version-check --no-compile "$@"
}

# install_conda_program PROGRAM PACKAGE=VERSION [FOLDER]: FOLDER is where the package has the program, by default bin.
install_conda_program() {
	local prefix="$peers/conda/${2/=/-}"
	local program="$prefix/${3:-bin}/$1"
	[ -x "$program" ] || micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$2" || return
	ln --symbolic --force "$program" "$peers/bin/$1"
}

# Neither Debian 12 nor conda-forge has nfpm, so Go builds the version that deploy/package/build.sh names.
install_nfpm() {
	local module folder
	module="$(grep -o 'github.com/goreleaser/[^}]*' deploy/package/build.sh)"
	folder="$peers/nfpm-${module##*@}"
	[ -x "$folder/nfpm" ] || GOBIN="$folder" go install "$module" || return
	ln --symbolic --force "$folder/nfpm" "$peers/bin/nfpm"
}

mkdir -p "$peers/bin" || exit 1
echo "installing missing test tools into $peers"
install_step "the Debian packages" install_debian_packages
install_step "the packages of the web UI" install_ui_packages
[ -x "$peers/venv/bin/pip" ] || install_step "a Python environment" python3 -m venv "$peers/venv"
# If one package is unavailable, the others are still installed.
install_python_packages "${python_packages[@]}" >/dev/null 2>&1 || for package in "${python_packages[@]}"; do
	install_step "the Python package $package" install_python_packages "$package"
done
consequence="The tests will run with cargo test, unless cargo-nextest is on the PATH." \
	install_step cargo-nextest install_conda_program cargo-nextest cargo-nextest=0.9.132
install_step SeaweedFS install_conda_program weed seaweedfs=4.18
install_step Helm install_conda_program helm kubernetes-helm=4.2.0
install_step etcd install_conda_program etcd etcd=3.4.16
install_step "the Kubernetes API server" install_conda_program kube-apiserver kubernetes-server=1.34.3
if [ -n "${1:-}" ]; then
	install_step nfpm install_nfpm
fi
if [ "${1:-}" = --long ]; then
	for program in kube-controller-manager kube-scheduler kube-proxy kubelet; do
		install_step "$program" install_conda_program "$program" kubernetes-server=1.34.3
	done
	install_step kubectl install_conda_program kubectl kubernetes-client=1.34.3
	install_step CoreDNS install_conda_program coredns coredns=1.8.4
	install_step "the CNI plugins" install_conda_program ptp cni-plugins=1.3.0 lib/cni
fi
