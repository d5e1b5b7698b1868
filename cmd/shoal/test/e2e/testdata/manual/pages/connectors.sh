# shellcheck shell=bash

#: before shoal connector add
start_postgres

#: before shoal connector test
keep_publishing devices/sensor-1/temp 21.5

#: after shoal connector list
await says 21.5 sql 'SELECT payload_text FROM trial'
shoal user disable feeder
await says 'running +\S+ +0 ' shoal connector list

#: before shoal connector set-aside
sql "ALTER TABLE trial ADD CONSTRAINT numbers CHECK (payload_text <> 'hot')"
client sensor-1
as sensor-1 pub -t devices/sensor-1/temp -m hot
await says numbers shoal connector set-aside trial

#: before shoal connector retry
sql "ALTER TABLE trial DROP CONSTRAINT numbers, ADD CONSTRAINT digits CHECK (payload_text <> 'cold')"

#: before shoal connector discard
await says hot sql 'SELECT payload_text FROM trial'
as sensor-1 pub -t devices/sensor-1/temp -m cold
await says digits shoal connector set-aside trial

#: after shoal connector remove
counts 0 '^trial' shoal connector list
