#!/usr/bin/env bash
# Runs node.sh in namespaces and cgroups of its own until stdin closes, then removes its files and cgroups.
# Prints the node's directory, then `ready`. DIRECTORY/shell/bash is a shell in those namespaces.
#
# Usage: bash namespaces.sh     needs root, and the programs that node.sh runs on the PATH
set -euo pipefail
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"

give_up() { echo "node: $*" >&2; exit 1; }

# Creates the cgroup $1 in each hierarchy, and prints its directories.
create_cgroups() {
  local controllers own parent setting
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    # In cgroup v2, a group that has processes, such as the caller's, cannot pass controllers on.
    for setting in cpu cpuset memory pids; do
      grep -qw "$setting" /sys/fs/cgroup/cgroup.subtree_control ||
        give_up "the kubelet needs the controller $setting, which /sys/fs/cgroup/cgroup.subtree_control lacks"
    done
    mkdir "/sys/fs/cgroup/$1"
    echo "/sys/fs/cgroup/$1"
    return
  fi
  while IFS=: read -r _ controllers own; do
    if [ -z "$controllers" ]; then continue; fi
    parent="/sys/fs/cgroup/${controllers#name=}$own"
    mkdir "$parent/$1"
    echo "$parent/$1"
    if [ "$controllers" != cpuset ]; then continue; fi
    for setting in cpuset.cpus cpuset.mems; do cat "$parent/$setting" >"$parent/$1/$setting"; done
  done </proc/self/cgroup
}

remove() {
  local group
  while read -r group; do
    if [ -d "$group" ]; then find "$group" -depth -type d -delete; fi
  done <"$1/cgroups"
  rm -rf --one-file-system "$1"
}

# This is the first process of the new PID namespace. The cgroups that it joins become the roots that the node sees.
if [ "${1:-}" = inside ]; then
  while read -r group; do echo 0 >"$group/cgroup.procs"; done <"$2/cgroups"
  exec unshare --cgroup bash "$here/node.sh" "$2"
fi

if [ "$(id -u)" -ne 0 ]; then give_up 'a Kubernetes node needs root: nothing was tried'; fi
places="${TMPDIR:-/tmp}"
# Clean up after killed nodes. A live node holds its lock.
for left in "$places"/lastmile-node-*/held; do
  if [ -e "$left" ] && flock --nonblock "$left" true; then remove "$(dirname "$left")"; fi
done
place="$(mktemp -d "$places/lastmile-node-XXXXXX")"
touch "$place/cgroups"
trap 'remove "$place"' EXIT
exec 8>"$place/lock"
flock 8
mv "$place/lock" "$place/held"
create_cgroups "${place##*/}" >"$place/cgroups"
echo "$place"
# Keep running after a signal until stdin closes, so that this script can still clean up.
trap : TERM INT HUP
(
  holder="$BASHPID"
  install -D /dev/stdin "$place/shell/bash" <<END
#!/bin/sh
if [ -e /run/lastmile-node ]; then exec /bin/bash "\$@"; fi
exec nsenter --target $holder --mount --net --uts --ipc --pid=/proc/$holder/ns/pid_for_children env --chdir="\$PWD" /bin/bash "\$@"
END
  exec setpriv --pdeathsig=KILL unshare --mount --pid --net --uts --ipc --fork --kill-child --mount-proc \
    bash "$here/namespaces.sh" inside "$place"
)
