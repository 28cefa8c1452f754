#!/bin/sh
# A release's bin/lastmile, bin/lastmile-agent and bin/lastmile-gpg: runs the program of that name on the release's Node.
# Variables have a prefix, because assigning to an inherited one would change the program's environment.

# Follow links to this file, but not links to its directories: `serve` upgrades through a path such as /opt/lastmile.
_lastmile_self=$0
while [ -L "$_lastmile_self" ]; do
  _lastmile_target=$(command -p readlink -- "$_lastmile_self") || exit
  case $_lastmile_target in
    /*) _lastmile_self=$_lastmile_target ;;
    *) _lastmile_self=$(command -p readlink -f -- "$(command -p dirname -- "$_lastmile_self")")/$_lastmile_target ;;
  esac
done
_lastmile_root=${_lastmile_self%/bin/*}
if [ ! -e "$_lastmile_root/runtime/bin/node" ]; then
  _lastmile_self=$(command -p readlink -f -- "$_lastmile_self")
  _lastmile_root=${_lastmile_self%/bin/*}
fi

case ${_lastmile_self##*/} in
  lastmile-agent) set -- "$_lastmile_root/agent/main.js" "$@" ;;
  lastmile-gpg) set -- "$_lastmile_root/agent/gpg.js" "$@" ;;
  *)
    # Cached code is not covered by the recorded software digest.
    if [ "${1:-}" = serve ]; then unset NODE_COMPILE_CACHE; fi
    set -- "$_lastmile_root/broker/main.js" "$@"
    ;;
esac
exec "$_lastmile_root/runtime/bin/node" --disable-sigusr1 -- "$@"
