/** Stores rollups: the counts of an aligned run of blocks, with one row per day and combination of values. */

import type { DatabaseSync, StatementSync } from 'node:sqlite';
import type { Field } from '../dimensions.ts';
import { BLOCK_ROWS, type Block, type Column, ColumnBuilder, type RowSums } from './block.ts';
import type { Sum } from './group-counter.ts';

/** Includes `workload` and `key`, which decide a role's scope. A change needs a new `INDEX_FORMAT`. */
export const ROLLUP_FIELDS: readonly Field[] = [
  'kind',
  'operation',
  'decision',
  'performed',
  'reason',
  'workload',
  'key',
];
export const FAN_OUT = 4;
/** Blocks per rollup, at each level of the tree. */
export const SPANS: readonly number[] = [1, 2, 3, 4, 5, 6, 7].map((level) => FAN_OUT ** level);
const MEASURES = ['count', 'minTime', 'maxTime', 'firstLeaf', 'lastLeaf'] as const;

/** Up to `BLOCK_ROWS` rows of a rollup. Filters read it like a block, in which a row's time is its earliest. */
export interface RollupPart extends Block {
  readonly sums: RowSums;
}

interface StoredPart {
  readonly minTime: number;
  readonly maxTime: number;
  /** One line of JSON per field. */
  readonly dictionaries: string;
  readonly codes: NodeJS.ArrayBufferView;
  readonly sums: NodeJS.ArrayBufferView;
}

interface RollupSummary extends Pick<Block, 'minTime' | 'maxTime'> {
  /** 0 marks a run that cannot be summarized, so that it is not tried again. */
  readonly bytes: number;
}

// The trigger deletes a block's rollups in the transaction that replaces or removes the block.
const SCHEMA = `
  DROP TABLE IF EXISTS rollups;
  CREATE TABLE rollups (
    span INTEGER NOT NULL, first INTEGER NOT NULL, minTime REAL NOT NULL, maxTime REAL NOT NULL,
    dictionaries TEXT NOT NULL, codes BLOB NOT NULL, sums BLOB NOT NULL
  );
  CREATE INDEX rollups_by_run ON rollups (span, first);
  CREATE TRIGGER invalidate_rollups AFTER DELETE ON columns WHEN old.name = 'time' BEGIN
    ${SPANS.map((span) => `DELETE FROM rollups WHERE span = ${span} AND first = old.block - old.block % ${span};`).join('\n')}
  END;`;

/** A rollup covers `span` blocks from block number `first`. Methods propagate SQLite errors. */
export class RollupStore {
  readonly #db: DatabaseSync;
  readonly #getSummary: StatementSync;
  readonly #getParts: StatementSync;

  constructor(db: DatabaseSync) {
    this.#db = db;
    // Dropping the blocks of another format also drops the trigger, which leaves any rollups stale.
    if (!db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'invalidate_rollups'").get()) db.exec(SCHEMA);
    const run = 'FROM rollups WHERE span = ? AND first = ?';
    this.#getSummary = db.prepare(
      `SELECT min(minTime) AS minTime, max(maxTime) AS maxTime, sum(length(sums)) AS bytes ${run} GROUP BY span`,
    );
    this.#getParts = db.prepare(`SELECT * ${run} AND length(sums) > 0`);
  }

  get isOpen(): boolean {
    return this.#db.isOpen;
  }

  summary(span: number, first: number): RollupSummary | undefined {
    return this.#getSummary.get(span, first) as RollupSummary | undefined;
  }

  get(span: number, first: number): RollupPart[] {
    return (this.#getParts.all(span, first) as unknown as StoredPart[]).map((part) =>
      decodePart(part, first),
    );
  }

  /** One statement stores all parts atomically. */
  put(span: number, first: number, parts: readonly StoredPart[]): void {
    const rows = (parts.length > 0 ? parts : [encodePart([])]).map(
      ({ minTime, maxTime, dictionaries, codes, sums }) => [
        span,
        first,
        minTime,
        maxTime,
        dictionaries,
        codes,
        sums,
      ],
    );
    this.#db
      .prepare(`INSERT INTO rollups VALUES ${rows.map(() => '(?, ?, ?, ?, ?, ?, ?)').join()}`)
      .run(...rows.flat());
  }
}

/** @param rows grouped by day, and then by `ROLLUP_FIELDS` */
export function encodePart(rows: readonly Sum[]): StoredPart {
  const { length } = rows;
  const codes = new Uint16Array(length * ROLLUP_FIELDS.length);
  const sums = new Float64Array(length * MEASURES.length);
  const dictionaries = ROLLUP_FIELDS.map((_, i) => {
    const column = new ColumnBuilder();
    for (let row = 0; row < length; row++) column.add(row, rows[row]!.values[i + 1]);
    codes.set(column.codes.subarray(0, length), i * length);
    return JSON.stringify(column.values);
  }).join('\n');
  for (const [i, name] of MEASURES.entries())
    for (let row = 0; row < length; row++) sums[i * length + row] = rows[row]![name];
  const minTime = Math.min(...rows.map((row) => row.minTime));
  return { minTime, maxTime: Math.max(...rows.map((row) => row.maxTime)), dictionaries, codes, sums };
}

function decodePart({ minTime, maxTime, ...stored }: StoredPart, first: number): RollupPart {
  const numbers = new Float64Array(stored.sums.buffer);
  const length = numbers.length / MEASURES.length;
  const sums = Object.fromEntries(
    MEASURES.map((name, i) => [name, numbers.subarray(i * length, (i + 1) * length)]),
  ) as RowSums;
  const dictionaries = stored.dictionaries.split('\n');
  const lacks = (name: string): never => {
    throw new TypeError(`rollups have no ${name} column`);
  };
  const column = (name: string): Column => {
    const i = ROLLUP_FIELDS.indexOf(name as Field);
    const values: string[] = JSON.parse(dictionaries[i] ?? lacks(name));
    const codes = new Uint32Array(BLOCK_ROWS);
    codes.set(new Uint16Array(stored.codes.buffer, 2 * i * length, length));
    return { codes, values, parents: values.map(() => 0) };
  };
  const firstLeaf = first * BLOCK_ROWS;
  return {
    firstLeaf,
    prunedRows: 0,
    minTime,
    maxTime,
    sums,
    column,
    times: () => sums.minTime,
    fingerprints: lacks,
  };
}
