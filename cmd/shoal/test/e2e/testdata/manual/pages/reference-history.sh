# shellcheck shell=bash

#: before shoal connector edit
publish devices/sensor-1/temp 21.5
start_postgres
sql "$(fenced 'CREATE TABLE')"
echo postgres://shoal:secret@db.example.org/plant >postgres.url
fenced 'name: backfill' >backfill.yaml
shoal connector add backfill --file backfill.yaml
await says 21.5 sql 'SELECT payload FROM readings'
fenced histories: >declared.yaml
shoal config check --offline --data-dir /tmp declared.yaml
