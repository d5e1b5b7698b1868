#!/bin/sh
# Runs after an installation and after an upgrade, for dpkg and for rpm.
#
# It starts nothing. A first start with the packaged configuration would make a cluster of one node,
# which cannot join another. And automatic upgrades must not restart all nodes at the same time.
set -e

getent group shoal >/dev/null || groupadd --system shoal
getent passwd shoal >/dev/null ||
	useradd --system --gid shoal --home-dir /var/lib/shoal --no-create-home --shell /usr/sbin/nologin --comment "Shoal MQTT broker" shoal
[ -e /var/lib/shoal ] || install -d -m 700 -o shoal -g shoal /var/lib/shoal

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	if systemctl --quiet is-active shoal.service; then
		echo "Shoal still runs the former version. Restart one node at a time: systemctl restart shoal"
		exit 0
	fi
fi
echo "Look at /etc/shoal/shoal.yaml, then start Shoal: systemctl enable --now shoal"
