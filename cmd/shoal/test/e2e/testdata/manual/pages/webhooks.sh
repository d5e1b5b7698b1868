# shellcheck shell=bash

#: before shoal connector add
start_webhook 10.0.0.{1,2,3}

#: after shoal connector add
publish devices/sensor-1/temp 21.5
await says '^21.5$' jq .json /tmp/posts

#: before shoal connector skip
echo 500 >/tmp/status
publish devices/sensor-1/temp hot
await says 'blocked by' shoal connector show hook

#: after shoal connector skip
await says hot shoal connector set-aside hook
