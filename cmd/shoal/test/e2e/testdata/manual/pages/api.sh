# shellcheck shell=bash

#: before api=
client app
as app sub -i app -c -t 'devices/#' -E
publish devices/sensor-1/temp 21.5
client sensor-1
as sensor-1 sub -i sensor-1 -c -t 'commands/sensor-1/#' &>/tmp/sensor &

#: after $api/publish
await says '^on' cat /tmp/sensor

#: after /explain
printed '"verdict"'
