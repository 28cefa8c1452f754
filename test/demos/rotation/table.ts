/** Counts the requests, retries and failures of a run under load, with a row for each kind of request. */

import type { CallOptions } from '../../../broker/client/client.ts';
import { paceLoad } from '../../fakes/runner/property-runs.ts';

export interface Row {
  readonly item: string;
  requests: number;
  /** Automatic client retries, plus JWTs and MACs that were recreated because their key had just been withdrawn. */
  retries: number;
  /** The most retries that a single call needed. */
  mostRetries: number;
  /** The errors that caused that call's retries. */
  retriedFor: readonly string[];
  /** By reason. */
  readonly failed: Map<string, number>;
  /** Incorrect responses, such as invalid signatures and wrong plaintexts. */
  wrong: number;
}

/** Sends one request, and returns false if the response is wrong. Pass `counted` to the client to record retries. */
export type Request = (counted: Required<Pick<CallOptions, 'onRetry'>>) => Promise<boolean>;

export class Table {
  readonly rows: Row[] = [];

  /** Runs a request and counts its outcome in the row of `item`. Never rejects. */
  async count(item: string, run: Request): Promise<void> {
    const row = this.#row(item);
    row.requests++;
    const causes: string[] = [];
    const onRetry = (retry: number, error: unknown): void => {
      row.retries++;
      causes.push(String(error));
      if (retry <= row.mostRetries) return;
      row.mostRetries = retry;
      row.retriedFor = causes;
    };
    try {
      if (!(await run({ onRetry }))) row.wrong++;
    } catch (error) {
      const why = error instanceof Error ? error.message : String(error);
      row.failed.set(why, (row.failed.get(why) ?? 0) + 1);
    }
  }

  /** Repeats `requests` in four concurrent loops while `change` runs, and three more times in each loop afterwards. */
  async during(requests: () => Promise<void>, change: () => Promise<void>): Promise<void> {
    let isChanged = false;
    const lanes = Array.from({ length: 4 }, async () => {
      while (!isChanged) await requests().then(() => paceLoad(50));
      for (let more = 0; more < 3; more++) await requests();
    });
    try {
      await change();
    } finally {
      isChanged = true;
      await Promise.all(lanes);
    }
  }

  #row(item: string): Row {
    const known = this.rows.find((row) => row.item === item);
    if (known !== undefined) return known;
    const row = {
      item,
      requests: 0,
      retries: 0,
      mostRetries: 0,
      retriedFor: [],
      failed: new Map<string, number>(),
      wrong: 0,
    };
    this.rows.push(row);
    return row;
  }
}

/** Returns one line for each problem visible to a workload. */
export function faultsOf(rows: readonly Row[], allowedRetries = 1): readonly string[] {
  return rows.flatMap(({ item, failed, wrong, mostRetries, retriedFor }) => [
    ...[...failed].map(([why, times]) => `failed: ${item}: ${times} × ${why}`),
    ...(wrong > 0 ? [`wrong: ${item}: ${wrong}`] : []),
    ...(mostRetries > allowedRetries
      ? [`retries: ${item}: one request needed ${mostRetries}: ${retriedFor.join('; ')}`]
      : []),
  ]);
}
