#!/usr/bin/env bash
# Publishes the tarballs in FOLDER. The addons go first, because npm silently skips an optional dependency that it cannot find.
#
#     publish_npm.sh FOLDER VERSION
set -euo pipefail
cd "$1"
version=$2

for tarball in cursus-consumer-*-"$version".tgz "cursus-consumer-$version.tgz"; do
    package=${tarball%"-$version.tgz"}@$version
    # A version can be published only once, so a repeated run continues where the last one failed.
    if [ "$(npm view "$package" version 2>/dev/null)" = "$version" ]; then
        echo "$package is already published"
    else
        npm publish "./$tarball"
    fi
done
