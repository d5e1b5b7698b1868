# shellcheck shell=bash

#: after shoal history add
publish plant/press-4/temp 21.5
publish plant/a/press-4/data '{"temperature": 61}'

#: interrupt mosquitto_sub
await printed 21.5

#: after shoal history stats
printed press-4/data

#: before shoal connector edit
start_postgres
sql "$(fenced 'CREATE TABLE')"
echo postgres://shoal:secret@db.example.org/plant >postgres.url
fenced 'name: backfill' >backfill.yaml
shoal connector add backfill --file backfill.yaml
await says 21.5 sql 'SELECT payload FROM readings'
