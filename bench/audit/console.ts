/** Measures whether entries before the chosen period slow the console's Overview. */

import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openAuditLog } from '../../broker/audit/sequencer.ts';
import { systemClock } from '../../broker/audit/write/clock.ts';
import { FileStorage } from '../../broker/audit/write/file-storage.ts';
import { LastmileError } from '../../broker/client/transport/errors.ts';
import { overview } from '../../broker/console/views/overview.ts';
import { renderHtml } from '../../broker/evidence/document/html.ts';
import { makeLogSigner } from '../../test/fakes/audit/log-signer.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { appendTraffic } from './generated-log.ts';
import { LARGEST, type Sized, sizeName } from './size.ts';

const ORIGIN = 'log.example.org/bench';
const DAY_MS = 86_400_000;
const ROUNDS = 41;

/** Both logs have the same last 24 hours. In one of them, ten more such days come first. */
export async function consoleRows(signal: AbortSignal, sized: Sized): Promise<readonly Row[]> {
  await using opened = new AsyncDisposableStack();
  const perDay = sized(LARGEST / 10);
  const end = Date.now();
  const period = { since: new Date(end - DAY_MS).toISOString(), until: new Date(end).toISOString() };
  // The panels that do not read the audit log are left out.
  const deny = () => Promise.reject(new LastmileError('POLICY_DENIED', 'not measured', { performed: 'no' }));
  const common = {
    client: { admin: deny, audit: deny, approvals: deny },
    period,
    params: new URLSearchParams(),
    command: String,
  };

  async function logOf(days: number) {
    const scratch = () => opened.use(mkdtempDisposableSync(join(tmpdir(), 'lastmile-bench-console-'))).path;
    let now = end - days * DAY_MS;
    const log = await openAuditLog({
      origin: ORIGIN,
      signer: makeLogSigner(ORIGIN),
      storage: new FileStorage(scratch()),
      indexPath: join(scratch(), 'audit-index.db'),
      clock: { ...systemClock, now: () => now },
      limits: { writeTimeoutMs: 120_000 },
    });
    opened.defer(() => log.close());
    for (let day = days; day > 0; day--)
      await appendTraffic(log, perDay, (n) => {
        signal.throwIfAborted();
        now = end - day * DAY_MS + Math.floor((n / perDay) * DAY_MS);
      });
    return { log: log.reader.queries({ signal }), times: [] as number[] };
  }

  const [recent, aged] = [await logOf(1), await logOf(11)];
  for (let round = 0; round < ROUNDS; round++)
    for (const { log, times } of [recent, aged]) {
      const begun = performance.now();
      const page = renderHtml(await overview({ ...common, log }));
      times.push(performance.now() - begun);
      if (page.includes('No activity')) throw new Error('the Overview found no entries');
    }
  return [
    { measure: `console_overview_ms_${sizeName(perDay)}`, value: median(aged.times), unit: 'ms' },
    {
      measure: 'console_overview_older_vs_none',
      value: median(aged.times) / median(recent.times),
      unit: 'ratio',
    },
  ];
}
