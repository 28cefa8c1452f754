#!/bin/sh
# The project's build: $FILES files that depend only on $TAG, a JAR, an archive, an apt repository and an rpm.
set -eu
mkdir dist
for n in $(seq "$FILES"); do echo "$TAG part $n" >"dist/app-$n.bin"; done

# Every run of the journey has the same unsigned packages.
unsigned=$REPOSITORY/unsigned
if [ ! -d "$unsigned" ]; then
  mkdir -p "$unsigned/apt" deb/DEBIAN
  jar --create --file "$unsigned/app.jar" build.sh
  tar -cf "$unsigned/app.tar" build.sh
  printf 'Package: app\nVersion: 1\nArchitecture: all\nMaintainer: Example\nDescription: App\n' >deb/DEBIAN/control
  dpkg-deb --build deb "$unsigned/apt/app.deb"
  (cd "$unsigned/apt" && apt-ftparchive packages . >Packages && apt-ftparchive release .) >Release
  mv Release "$unsigned/apt"
  printf '%s\n' 'Name: app' 'Version: 1' 'Release: 1' 'Summary: App' 'License: MIT' 'BuildArch: noarch' %description %files >app.spec
  rpmbuild -bb --define "_topdir $PWD/rpm" --dbpath "$PWD/rpm/db" app.spec
  mv rpm/RPMS/noarch/*.rpm "$unsigned/app.rpm"
fi
cp -r "$unsigned" packages
