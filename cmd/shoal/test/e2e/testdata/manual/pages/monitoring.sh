# shellcheck shell=bash

#: before shoal queue show
client app
as app sub -i app -c -t 'devices/#' -E
publish devices/sensor-1/temp 21.5 -i sensor-1
await shoal client show sensor-1

#: refused shoal queue skip
printed 'would delete 1 message'

#: before -t '$SYS/clients
configure 'client-status: true'

#: interrupt -t '$SYS/clients
await printed online

#: interrupt -t '$SYS/broker/#'
await printed SYS/broker/version
