#!/bin/sh
# The image's `lastmile` command. --disable-sigusr1 prevents SIGUSR1 from opening the broker's inspector. The heap
# flags and variables are set here, so that `serve` need not re-execute itself.
# Without `--`, Node would take an argument such as `--env-file=x` for its own option.
# Core dumps are disabled here because Kubernetes cannot set that limit. A dump would write plaintexts and data keys to
# the state volume.
ulimit -c 0
export MALLOC_ARENA_MAX=1 MALLOC_MMAP_THRESHOLD_=2097152 MALLOC_TRIM_THRESHOLD_=2097152
exec /usr/local/bin/node --disable-sigusr1 --max-semi-space-size=16 --no-parallel-scavenge --no-allocation-site-pretenuring --heap-growing-percent=50 --no-memory-reducer -- /opt/lastmile/broker/main.js "$@"
