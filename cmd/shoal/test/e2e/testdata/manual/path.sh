# shellcheck shell=bash
# The hooks of TestManual/path. It has those of pages/alarms.sh too, which check that the alarm fires and clears.

#: start
start_postgres

#: before psql
# The tutorial says that rows may come later.
await says '^2000$' sql 'SELECT payload_text FROM archive'

#: after shoal history list
# reference/alarms.md names this level for the guide's plant.
says '^OK:' shoal readings 'plant/#' --group-level 3 --max temp=80
