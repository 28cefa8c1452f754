/** Runs the broker's reconciliation over the fixture's audit log and the devices' usage logs. */

import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Reconciler } from '../../../../broker/incident/reconciliation/reconciler.ts';
import type { UseMeter } from '../../../../hsm-adapters/supervisor/use-meter.ts';
import type { KeyUseFixture } from '../../../fakes/key-use/key-use-fixture.ts';

export interface Found {
  readonly kind: string;
  readonly token: string;
  readonly key: string | undefined;
  readonly count: number;
}

/** Takes the first reading. Call this and `finish` while no call is pending, because virtual time stands still in them. */
export async function startReconciliation({ tokens, catalog, log }: KeyUseFixture, meter: UseMeter) {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-uses-'));
  const file = join(directory, 'uses.log');
  writeFileSync(file, '');
  const counts = tokens.map(({ name }) => ({ name, log: file, delayMs: 0 }));
  const reconciler = new Reconciler({
    audit: { append: async () => ({ leafIndex: 0 }), size: 0, reader: { query: async () => [] } } as never,
    catalog,
    meter,
    tokens: () =>
      tokens.map(({ name, info }) => ({ name, serial: info.serial, pause: () => () => undefined })),
    settings: () => ({ intervalMs: 60_000, tokens: counts, entryGraceMs: 0 }),
    logKey: 'lastmile/log',
    firstLeaf: 0,
    isSuccessor: false,
    onFindings: () => undefined,
    log: () => undefined,
  });
  await reconciler.reconcile();
  return {
    /** `uses` has each token's CKA_IDs since the first reading. */
    async finish(uses: readonly (readonly string[])[]): Promise<Found[]> {
      const lines = tokens.flatMap(({ info }, index) =>
        uses[index]!.map((ckaId) => `2026-03-01T12:00:00Z ${info.serial} ${ckaId}\n`),
      );
      appendFileSync(file, lines.join(''));
      for (const entry of log.entries) reconciler.entered(entry);
      await reconciler.reconcile();
      return reconciler.accounts.flatMap(({ name, findings, problem }) => [
        ...findings.map(({ kind, token, key, count }) => ({ kind, token, key: key?.name, count })),
        ...(problem === undefined ? [] : [{ kind: problem, token: name, key: undefined, count: 1 }]),
      ]);
    },
    [Symbol.dispose]: () => rmSync(directory, { recursive: true }),
  };
}
