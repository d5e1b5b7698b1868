# shellcheck shell=bash

#: before shoal rule add
shoal user add sensor-1 --group devices >/tmp/sensor-1.secret

#: refused shoal rule check sensor-1 publish
printed '^no: Denied'

#: before --denied
as sensor-1 pub -V 311 -i sensor-1 -t devices/sensor-2/temp -m 21.5
says 0x87 as sensor-1 pub -V 5 -i sensor-1 -t devices/sensor-2/temp -m 21.5
as sensor-1 sub -i sensor-1 -t '#' -E
await says sensor-1 shoal client list --denied
