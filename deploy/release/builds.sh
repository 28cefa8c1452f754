# shellcheck shell=sh
# The functions of the .deb's and the .rpm's scripts. They need only a POSIX shell and coreutils.
#
# A package manager deletes the old version's files at once, but a running broker still loads code from its build and
# rolls back to the one before. So each build is copied to its own directory in /opt, which the package does not own.
# Every step is an atomic rename, so a script that was interrupted can run again. Nothing here signals the broker.

set -eu
umask 022
export LC_ALL=C

root=${DPKG_ROOT:-}
opt=$root/opt
link=$opt/lastmile
previous=$opt/lastmile.previous
# Where a build is while it is copied or deleted.
partial=$opt/.lastmile-partial
# Only directories with this file are ever deleted.
marker=.installed-by-package

say() { printf 'lastmile: %s\n' "$*"; }

fail() {
  say "$@" >&2
  exit 1
}

# A directory cannot be replaced by a link under a broker that runs from it, and it may hold anything.
require_free_link() {
  for path in "$link" "$previous"; do
    if [ -L "$path" ] || [ ! -e "$path" ]; then continue; fi
    rmdir "$path" 2>/dev/null ||
      fail "$path is not a symbolic link, and the package needs that name. Stop any broker that runs from it, run \`mv $path $path-old\`, and install again."
  done
}

# Usage: point LINK TARGET
point() {
  ln -sfn -- "$2" "$opt/.lastmile-link"
  mv -T "$opt/.lastmile-link" "$1"
}

is_intact() { (cd "$1" && sha256sum --check --status SHA256SUMS) 2>/dev/null; }

# Usage: copy_build PAYLOAD DIRECTORY
copy_build() {
  rm -rf "$partial"
  # Hard links cannot cross file systems, and would share the payload's SELinux labels.
  if selinuxenabled 2>/dev/null || ! cp -R --link --preserve=mode,timestamps "$1" "$partial" 2>/dev/null; then
    rm -rf "$partial"
    if ! cp -R --preserve=mode,timestamps "$1" "$partial"; then
      rm -rf "$partial"
      fail "cannot copy the build to $opt, so $link is unchanged. Make room there, and install again."
    fi
  fi
  : >"$partial/$marker"
  sync -f "$partial"
  mv -T "$partial" "$2"
}

# Lists what every process runs, works in and has open. Fails unless it could see all of them.
list_open_paths() {
  [ -e /proc/self/exe ] || return 1
  # ls also fails for kernel threads, and for processes that exit meanwhile.
  open_paths=$(ls -ln /proc/[0-9]*/exe /proc/[0-9]*/cwd /proc/[0-9]*/fd/ 2>&1) || [ $? -le 2 ] || return 1
  case $open_paths in *': Permission denied'*) return 1 ;; esac
}

# Compares only the directory's name, because a process in another mount namespace may see it under another path.
is_in_use() {
  name=$(readlink -f "$1") || return 1
  case "$open_paths
" in *"/${name##*/}/"* | *"/${name##*/}
"*) return 0 ;; esac
  return 1
}

is_own() { [ ! -L "$1" ] && [ -f "$1/$marker" ]; }

# shellcheck disable=SC3013 # dash, bash and BusyBox all have -ef
is_same() { [ "$1" -ef "$2" ]; }

# Deletes the package's builds, except those that a link points to or a process uses.
prune() {
  rm -rf "$partial"
  if ! list_open_paths; then
    say "kept every build in $opt, because /proc does not show which are in use."
    return
  fi
  for build in "$opt"/lastmile-*; do
    if ! is_own "$build"; then continue; fi
    if is_same "$build" "$link" || is_same "$build" "$previous"; then continue; fi
    if is_in_use "$build"; then continue; fi
    mv -T "$build" "$partial"
    rm -rf "$partial"
  done
}

# Reads a drop-in of the unit.
runs_another_program() {
  while read -r line; do
    case $line in
      ExecStart=/opt/lastmile/*) ;;
      ExecStart=?*) return 0 ;;
    esac
  done
  return 1
}

# Prints a line for each leftover of another kind of installation that takes precedence over the package.
report_overrides() {
  for path in /usr/local/bin/lastmile /usr/local/bin/lastmile-agent /usr/local/bin/lastmile-gpg; do
    if [ -e "$root$path" ] && ! is_same "$root$path" "$link/bin/${path##*/}"; then
      say "$path hides the package's command: remove it."
    fi
  done
  if [ -f "$root/etc/systemd/system/lastmile.service" ]; then
    say "/etc/systemd/system/lastmile.service hides the package's unit: see /opt/lastmile/docs/guides/upgrade.md."
  fi
  for path in "$root"/etc/systemd/system/lastmile.service.d/*.conf; do
    if [ -f "$path" ] && runs_another_program <"$path"; then
      say "${path#"$root"} runs another Node or build than the package's: see /opt/lastmile/docs/guides/upgrade.md."
    fi
  done
}

# Usage: install_build VERSION-BUILDID
install_build() {
  payload=$root/usr/lib/lastmile/$1
  is_intact "$payload" || fail "$payload is damaged, so $link is unchanged. Reinstall the package."
  mkdir -p "$opt"
  require_free_link

  # A damaged copy may be running, so its replacement gets a new name.
  build=$opt/lastmile-$1
  copies=1
  while [ -e "$build" ] && ! { is_own "$build" && is_intact "$build"; }; do
    copies=$((copies + 1))
    build=$opt/lastmile-$1.$copies
  done
  if [ ! -e "$build" ]; then copy_build "$payload" "$build"; fi
  if selinuxenabled 2>/dev/null; then restorecon -R "$build"; fi
  "$build/runtime/bin/node" --version >/dev/null ||
    fail "the build's Node does not run, so $link is unchanged. It needs glibc 2.28, and $opt mounted without noexec."
  # Not in the package, because its bytes depend on the host. Without it, commands only start more slowly.
  # No digest covers it, so a reinstall replaces it.
  rm -rf "$build/code-cache"
  "$build/runtime/bin/node" "$build/broker/cli/code-cache/fill-cache.js" >/dev/null 2>&1 || :

  next='to set up a broker, follow /opt/lastmile/docs/tutorials/go-to-production.md.'
  if [ -e "$link" ]; then next="a running broker keeps its build. To switch it without downtime, run: lastmile upgrade --reason 'install $1'"; fi
  if ! is_same "$build" "$link"; then
    if [ -e "$link" ]; then
      # Resolved, because after a rollback the link may lead through the previous one.
      target=$(readlink -f "$link")
      point "$previous" "${target#"$(readlink -f "$opt")"/}"
    fi
    point "$link" "${build##*/}"
    sync "$opt"
  fi
  prune
  if [ -z "$root" ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || say 'systemd did not reload its units. Run: systemctl daemon-reload'
  fi
  say "$link is now ${build##*/}."
  report_overrides
  say "$next"
}

is_any_build_in_use() {
  list_open_paths || return 0
  for build in "$link" "$previous" "$opt"/lastmile-*; do
    if [ -d "$build" ] && is_in_use "$build"; then return 0; fi
  done
  return 1
}

# Keeps the configuration and the data. systemd is not reloaded, so that a running broker keeps its unit's settings.
remove_builds() {
  if is_any_build_in_use; then
    prune
    say "$link stays, because a build may be in use. To finish, run \`systemctl stop lastmile\` and delete $link and its builds."
    return
  fi
  if is_own "$link/."; then rm "$link"; fi
  if [ -L "$previous" ]; then rm "$previous"; fi
  prune
}
