#!/bin/sh
# Installs Debian's packages in a build, and leaves no lists behind. The secrets apt.conf and sources.list, where a step has
# them, say how a mirror is reached.
set -eu
if [ -s /run/secrets/apt.conf ]; then export APT_CONFIG=/run/secrets/apt.conf; fi
sources=
if [ -s /run/secrets/sources.list ]; then sources='-o Dir::Etc::SourceList=/run/secrets/sources.list -o Dir::Etc::SourceParts=-'; fi
export DEBIAN_FRONTEND=noninteractive
# shellcheck disable=SC2086 # one word an option
apt-get $sources -qq --error-on=any update
# shellcheck disable=SC2086
apt-get $sources -qq install --no-install-recommends "$@"
apt-get clean
rm -rf /var/lib/apt/lists/* /var/log/apt
