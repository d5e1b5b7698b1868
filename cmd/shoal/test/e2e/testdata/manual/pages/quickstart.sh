# shellcheck shell=bash

#: start
start_postgres

#: after shoal history read
printed 22.4

#: after shoal cluster members
await says 'localhost-3 +down ' shoal cluster members
# The console that the reader has open still answers.
await curl -fsSk https://localhost:18083/readyz

#: before psql
# The page says that rows may come later.
await says '^2000$' sql 'SELECT payload_text FROM archive'

#: after kill $(jobs
fails grep 'msg=' "${output:?}" "${output%out}err"

#: after until shoal health
counts 3 ' up ' shoal cluster members

#: after until shoal health
counts 3 ' up ' shoal cluster members
