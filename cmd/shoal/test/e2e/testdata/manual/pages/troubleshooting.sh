# shellcheck shell=bash
# Each section gets the fault that it is about.

#: before shoal client ended
shoal user add sensor-1 --group devices >/tmp/sensor-1.secret
says 0x86 shoal pub -i sensor-1 -u sensor-1 -P wrong -t devices/sensor-1/temp -m 21.5
await says 0x86 shoal client ended

#: after shoal client ended
printed 'sensor-1 .*password'

#: before shoal client ended sensor-1
as sensor-1 pub -i sensor-1 -r -t devices/sensor-1/temp -m 21.5
shoal rule add --user sensor-1 allow subscribe devices/sensor-1/temp
as sensor-1 sub -i sensor-1 -t devices/sensor-1/temp &>/tmp/first &
await says 21.5 cat /tmp/first
as sensor-1 sub -i sensor-1 -t devices/sensor-1/temp -C 1
await says 'another connection has the session' shoal client ended sensor-1
shoal user passwd sensor-1 >/tmp/sensor-1.secret

#: before shoal explain --client
shoal retained delete devices/sensor-1/temp
client app
as app sub -i app -c -t 'devices/#' -E
shoal rule add --user sensor-1 deny publish devices/sensor-1/temp
as sensor-1 pub -i sensor-1 -V 311 -t devices/sensor-1/temp -m 21.5
await says sensor-1 shoal client list --denied

#: after shoal explain --client
printed 'not authorized to publish'

#: interrupt shoal trace
keep_publishing devices/sensor-1/temp 21.5
await printed 'publish .* devices/sensor-1/temp'

#: before shoal session list
seq 1001 | as app pub -t devices/sensor-1/count -l

#: after shoal session list
printed '^app '

#: before shoal connector list
start_postgres
shoal connector add archive --topic 'devices/#' --postgres postgres://shoal:secret@db.example.org/plant
shoal connector pause archive
publish devices/sensor-1/temp 22.5

#: after shoal explain --connector
printed paused
