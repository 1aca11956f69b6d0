# shellcheck shell=bash
# Control groups below those that the calling process is in, so that its limits still apply.

# Prints the type, the mount point and the options of each hierarchy.
hierarchies() { findmnt --noheadings --raw --types=cgroup,cgroup2 --output=FSTYPE,TARGET,FS-OPTIONS; }

# Prints the folder of the caller's group in each hierarchy.
own_cgroups() {
	local type target options controllers path
	hierarchies | while read -r type target options; do
		while IFS=: read -r _ controllers path; do
			if [[ $type = cgroup2 && -z $controllers || $type = cgroup && ,$options, = *,$controllers,* ]]; then echo "$target$path"; fi
		done </proc/self/cgroup
	done
}

# enter_cgroups NAME
enter_cgroups() {
	local parent file
	for parent in $(own_cgroups); do
		mkdir "$parent/$1"
		# A new cpuset has no processors and no memory.
		for file in cpuset.cpus cpuset.mems; do
			[ ! -e "$parent/$1/$file" ] || cat "$parent/$file" >"$parent/$1/$file"
		done
		echo $$ >"$parent/$1/cgroup.procs"
	done
}

# remove_cgroups NAME: waits until the killed processes have left these groups, and removes them.
remove_cgroups() {
	local parent until=$((SECONDS + 120))
	# runc freezes a container while it changes its limits, and a frozen process does not die.
	for parent in $(own_cgroups); do
		[ ! -e "$parent/$1/freezer.state" ] || find "$parent/$1" -name freezer.state -exec tee {} + <<<THAWED >/dev/null || true
	done
	for parent in $(own_cgroups); do
		until [ ! -d "$parent/$1" ] || find "$parent/$1" -depth -type d -delete 2>/dev/null; do
			[ "$SECONDS" -lt "$until" ] || { echo "$parent/$1 is still in use" >&2 && return 1; }
			sleep 0.2
		done
	done
}
