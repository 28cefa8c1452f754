#!/bin/sh
# Installs Debian packages during an image build and removes the package lists. The optional build secrets apt.conf and
# sources.list configure a mirror.
set -eu
if [ -s /run/secrets/apt.conf ]; then export APT_CONFIG=/run/secrets/apt.conf; fi
sources=
if [ -s /run/secrets/sources.list ]; then sources='-o Dir::Etc::SourceList=/run/secrets/sources.list -o Dir::Etc::SourceParts=-'; fi
export DEBIAN_FRONTEND=noninteractive
# shellcheck disable=SC2086 # word splitting is intended
apt-get $sources -qq --error-on=any update
# shellcheck disable=SC2086
apt-get $sources -qq install --no-install-recommends "$@"
apt-get clean
rm -rf /var/lib/apt/lists/* /var/log/apt
