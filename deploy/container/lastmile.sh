#!/bin/sh
# The lastmile command of the image. SIGUSR1 would open the inspector of the process that decides; the heap's flags and
# variables save `serve` starting itself again with them.
# Kubernetes cannot set this limit, and a dump of the broker would put plaintexts and data keys on the state's volume.
ulimit -c 0
export MALLOC_ARENA_MAX=1 MALLOC_MMAP_THRESHOLD_=2097152 MALLOC_TRIM_THRESHOLD_=2097152
exec /usr/local/bin/node --disable-sigusr1 --max-semi-space-size=16 --no-parallel-scavenge --no-allocation-site-pretenuring --heap-growing-percent=50 /opt/lastmile/broker/main.js "$@"
