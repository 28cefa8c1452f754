#!/bin/bash
# The image's health check: asks /readyz, prints its reasons, and ends with 0 when keys can be used, otherwise with 1. It needs
# no identity and reads no configuration, so that a mistake in an edited file does not condemn a broker that serves.
#
# Usage: lastmile-health [--wait]     --wait: asks until the answer is yes; under `docker exec` it ends with the container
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
