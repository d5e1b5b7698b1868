-- PostgreSQL runs this once, when its volume is new.
-- The tables have no unique key, so a message that was written twice would show on the dashboard.

CREATE TABLE readings (
    time      timestamptz NOT NULL,
    line      text NOT NULL,
    press     text NOT NULL,
    seq       bigint,
    temp      real,
    pressure  real,
    vibration real,
    rpm       integer,
    power     real,
    parts     bigint
);
CREATE INDEX ON readings (time);

-- A row has either a state, or an alarm and whether it is active.
CREATE TABLE events (
    id     bigint GENERATED ALWAYS AS IDENTITY,
    time   timestamptz NOT NULL,
    line   text NOT NULL,
    press  text NOT NULL,
    state  text,
    alarm  text,
    active boolean
);

CREATE USER shoal PASSWORD 'example-shoal';
GRANT INSERT ON readings, events TO shoal;
GRANT CREATE ON SCHEMA public TO shoal; -- for its table shoal_positions

CREATE USER grafana PASSWORD 'example-grafana';
GRANT SELECT ON readings, events TO grafana;
