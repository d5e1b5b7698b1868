#!/bin/sh
# The data and its owner stay, also after a purge: they may have the last copy of acknowledged messages.
set -e

case $1 in
remove | purge | 0) ;;
*) exit 0 ;;
esac
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
if [ -d /var/lib/shoal ]; then
	echo "Shoal's data in /var/lib/shoal and the user shoal are kept."
fi
