/** Summarises the operations that each token fails, for `status` and the metrics. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm, type StoredMark } from '../../common/alarms/alarm.ts';
import type { Mark, TokenMarks } from '../../keys/tokens/token-marks.ts';

/** Counts the marked versions by operation and algorithm, such as `encrypt A256GCM`. */
export function countMarks(marks: readonly Mark[]): readonly (readonly [operation: string, count: number])[] {
  return byOperation(marks).map(([operation, { length }]) => [operation, length]);
}

function byOperation(marks: readonly Mark[]): [operation: string, marks: Mark[]][] {
  return [...Map.groupBy(marks, ({ call, algorithm }) => `${call} ${algorithm}`)];
}

function storedMark({ version: { name, version }, call, algorithm, why }: Mark): StoredMark {
  return { key: name, version, call, algorithm, why };
}

export function markAlarms(tokens: readonly TokenAdapter[], marks: TokenMarks): Alarm[] {
  return tokens.flatMap((token) =>
    byOperation(marks.of(token)).map(([operation, group]) => {
      const { name } = token;
      const summary = `token ${name} fails to ${operation} with ${group.length} of its key versions`;
      const found = alarm('token-marked', { about: [name], summary, remedy: retestRemedy(name) });
      return { ...found, marks: group.map(storedMark) };
    }),
  );
}

export function retestRemedy(token: string): Remedy {
  return [
    { command: lastmileLine`tokens status ${token}`, note: 'see why' },
    {
      page: 'docs/runbooks/alerts.md#a-token-fails-one-operation',
      note: "correct the device's firmware, mode or permissions",
    },
    { command: lastmileLine`tokens readmit ${token} --no-replace --reason '…'`, note: 'test the keys again' },
  ];
}
