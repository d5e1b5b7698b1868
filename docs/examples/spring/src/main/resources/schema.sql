CREATE TABLE IF NOT EXISTS reading (
    machine     TEXT NOT NULL,
    measured_at BIGINT NOT NULL, -- milliseconds since 1970
    value       DOUBLE PRECISION NOT NULL,
    PRIMARY KEY (machine, measured_at)
);
