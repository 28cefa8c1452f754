#!/usr/bin/env bash
# Starts PostgreSQL with TLS in the node's namespaces, with which it ends. The role `lastmile` owns the database
# `lastmile`. Writes its password and the server's certificate to DIRECTORY/password and DIRECTORY/ca.pem.
#
# Usage: bash postgres.sh PROGRAMS DIRECTORY HOST ADDRESS     in a shell on the node
set -euo pipefail
programs="$1" directory="$2" host="$3" address="$4"
data=/run/database
if [ ! -e /run/lastmile-node ]; then echo 'this is not a shell on the node: nothing was tried' >&2 && exit 1; fi

unprivileged() { setpriv --reuid=65534 --regid=65534 --clear-groups "$@"; }

cd /
ip address add "$address/32" dev lo
echo "$address $host" >>/etc/hosts
install -d -m 0700 -o 65534 -g 65534 "$data"
unprivileged "$programs/initdb" --no-sync --username=postgres --locale=C --encoding=UTF8 --auth=trust "$data"
unprivileged openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$host" \
  -addext "subjectAltName=DNS:$host,IP:$address" -keyout "$data/server.key" -out "$data/server.crt"
printf 'local all postgres trust\nhostssl all all all scram-sha-256\n' >"$data/pg_hba.conf"
cat >>"$data/postgresql.conf" <<END
listen_addresses = '$address'
unix_socket_directories = '$data'
ssl = on
fsync = off
shared_buffers = 16MB
dynamic_shared_memory_type = mmap
END
unprivileged "$programs/pg_ctl" start --timeout 600 --pgdata "$data" --log "$data/log" </dev/null

mkdir "$directory"
cp "$data/server.crt" "$directory/ca.pem"
(umask 077 && openssl rand -hex 16 | tr -d '\n' >"$directory/password")
"$programs/psql" --host "$data" --username postgres --set ON_ERROR_STOP=1 <<END
CREATE ROLE lastmile LOGIN PASSWORD '$(cat "$directory/password")';
CREATE DATABASE lastmile OWNER lastmile;
END
