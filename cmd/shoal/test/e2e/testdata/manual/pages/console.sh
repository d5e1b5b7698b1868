# shellcheck shell=bash

#: interrupt shoal dev
await curl -fsS http://127.0.0.1:18083/readyz
