# shellcheck shell=bash

#: before shoal connector add messages
start_postgres

#: after shoal connector add messages
publish devices/sensor-1/temp 21.5
await says 21.5 sql 'SELECT payload_json FROM messages'

#: after SELECT time
printed 'devices/sensor-1/temp +\| 21.5'

#: before shoal connector add temps
fenced 'name: temps' >temps.yaml

#: after shoal connector add temps
publish devices/sensor-1/temp 22.5
await says 'sensor-1\|22.5' sql 'SELECT sensor, temp FROM temps'
configure $'client-status: true\nclient-status-details: true'
sql "$(fenced 'CREATE TABLE devices')"
fenced 'name: online' >online.yaml
shoal connector add online --file online.yaml
publish devices/sensor-2/temp 21.5 -i sensor-2
await says 'sensor-2\|offline\|client disconnected' sql 'SELECT client, status, reason FROM devices'
sql "$(fenced 'UPDATE devices')"
