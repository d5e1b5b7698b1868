#!/bin/sh
# Stops the node before the package is removed: dpkg says "remove", and rpm says that 0 versions
# will be left. An upgrade leaves the node running.
set -e

case $1 in
remove | 0) ;;
*) exit 0 ;;
esac
if [ -d /run/systemd/system ]; then
	systemctl stop shoal.service || true
fi
if command -v systemctl >/dev/null; then
	systemctl --quiet --no-reload disable shoal.service || true
fi
