-- Stores the JSON lines of audit sinks in ClickHouse. See docs/guides/export-audit-log.md.

CREATE DATABASE IF NOT EXISTS lastmile;

-- A repeated delivery has the same sorting key. Merges remove it eventually, so always read with FINAL.
-- The key includes the hash, which keeps both entries if a rolled-back log reuses a leaf index.
CREATE TABLE IF NOT EXISTS lastmile.entries (
    origin LowCardinality(String),
    leaf UInt64,
    leaf_hash String,
    time DateTime64(3, 'UTC') CODEC(Delta, ZSTD),
    kind LowCardinality(String),
    workload LowCardinality(String),
    key LowCardinality(String),
    version UInt32,
    operation LowCardinality(String),
    decision LowCardinality(String),
    performed LowCardinality(String),
    reason LowCardinality(String),
    input_sha256 String,
    output_sha256 String,
    line String CODEC(ZSTD),
    INDEX by_time time TYPE minmax,
    INDEX by_input input_sha256 TYPE bloom_filter(0.001),
    INDEX by_output output_sha256 TYPE bloom_filter(0.001)
) ENGINE = ReplacingMergeTree
PARTITION BY toYYYYMM(time)
ORDER BY (origin, leaf, leaf_hash);

-- Insert here, in the format LineAsString.
CREATE TABLE IF NOT EXISTS lastmile.lines (line String) ENGINE = Null;

-- Skips the partial line that a crash can leave in a file. JSON without an entry's time fails the insert.
CREATE MATERIALIZED VIEW IF NOT EXISTS lastmile.parse_lines TO lastmile.entries AS
SELECT
    JSONExtractString(line, 'origin') AS origin,
    JSONExtractUInt(line, 'entry', 'leaf') AS leaf,
    JSONExtractString(line, 'leafHash') AS leaf_hash,
    parseDateTime64BestEffort(JSONExtractString(line, 'entry', 'time'), 3, 'UTC') AS time,
    JSONExtractString(line, 'entry', 'kind') AS kind,
    JSONExtractString(line, 'entry', 'subject') AS workload,
    JSONExtractString(line, 'entry', 'key') AS key,
    JSONExtractUInt(line, 'entry', 'version') AS version,
    JSONExtractString(line, 'entry', 'operation') AS operation,
    JSONExtractString(line, 'entry', 'decision') AS decision,
    JSONExtractString(line, 'entry', 'performed') AS performed,
    JSONExtractString(line, 'entry', 'reason') AS reason,
    lower(hex(base64URLDecode(JSONExtractString(line, 'entry', 'input', 'sha256')))) AS input_sha256,
    lower(hex(base64URLDecode(JSONExtractString(line, 'entry', 'output', 'sha256')))) AS output_sha256,
    line
FROM lastmile.lines
WHERE isValidJSON(line);

-- Equals `lastmile audit query --kind key-use --count-by day,workload,key,operation`.
CREATE OR REPLACE VIEW lastmile.usage AS
SELECT
    toDate(time) AS day, workload, key, operation,
    count() AS count, countIf(decision = 'allow') AS allowed, countIf(decision = 'deny') AS denied
FROM lastmile.entries FINAL
WHERE kind = 'key-use'
GROUP BY day, workload, key, operation;

-- Lists the requests with this input or output, including denials and verifications.
CREATE OR REPLACE VIEW lastmile.who_signed AS
SELECT
    time, workload, key, version, operation, decision, performed, reason, origin, leaf,
    JSONExtractString(line, 'entry', 'credential') AS credential,
    JSONExtractString(line, 'entry', 'peer') AS peer
FROM lastmile.entries FINAL
WHERE kind = 'key-use'
    -- A subquery runs even if the indexes rule out every row.
    AND (SELECT throwIf(NOT match({sha256:String}, '^[0-9a-fA-F]{64}$'), 'sha256 must be 64 hex digits')) = 0
    AND (input_sha256 = lower({sha256:String}) OR output_sha256 = lower({sha256:String}))
ORDER BY time, origin, leaf;

-- Lists ranges of leaf indexes that have no entry, and leaf indexes that have several.
CREATE OR REPLACE VIEW lastmile.gaps AS
SELECT
    origin, problem,
    if(problem = 'missing', expected, leaf) AS first_leaf,
    toUInt64(leaf - (problem = 'missing')) AS last_leaf
FROM (
    SELECT origin, leaf, lagInFrame(leaf + 1) OVER (PARTITION BY origin ORDER BY leaf) AS expected,
        if(leaf > expected, 'missing', 'conflict') AS problem
    FROM lastmile.entries FINAL
)
WHERE leaf != expected
ORDER BY origin, first_leaf;
