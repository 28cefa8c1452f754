#!/bin/bash
# The image's health check. Queries /readyz, prints the response, and exits with 0 if keys are usable and 1 otherwise.
# It needs no identity and reads no configuration, so a bad edit to a file cannot mark a serving broker as unhealthy.
#
# Usage: lastmile-health [--wait]
#   --wait  poll until the broker is ready; under `docker exec` it exits when the container stops
set -u
if [ "$*" = --wait ]; then
  until "$0" >/dev/null; do sleep 0.2; done
  exit 0
fi
address="${LASTMILE_HEALTH_ADDRESS:-127.0.0.1:9464}"
host="${address%:*}"
if ! { exec 3<>"/dev/tcp/${host//[][]/}/${address##*:}"; } 2>/dev/null; then
  echo "nothing answers at $address: the broker is starting, or lastmile.yaml lacks \`listen.metrics\`." \
    'Add it, or set LASTMILE_HEALTH_ADDRESS to the address that it names'
  exit 1
fi
printf 'GET /readyz HTTP/1.0\r\nHost: %s\r\n\r\n' "$address" >&3
read -r _ status _ <&3
sed '1,/^\r$/d' <&3
[ "$status" = 200 ]
