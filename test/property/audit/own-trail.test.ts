/** A workload's own trail verifies exactly if it has all its key uses, whatever happened to the log. */

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { ownVerifier } from '../../conformance/bundle-verifier.ts';
import { AgedLog } from '../../fakes/audit/aged-log.ts';
import { draftOf } from '../../fakes/audit/audit-log-fixture.ts';
import { ownTrail, withholding } from '../../fakes/audit/own-trail.ts';
import { linesOf, sealed } from '../../fakes/audit/tampered-bundle.ts';

const { subject } = draftOf('api');
const OK = { token: 'b', outcome: 'ok', performed: 'yes', micros: 1 };
const FAILED = { token: 'a', outcome: 'failed', ckr: 'CKR_DEVICE_ERROR', performed: 'unknown', micros: 1 };
const USES = {
  sign: { performed: 'yes', attempts: [OK] },
  failover: { performed: 'yes', attempts: [FAILED, OK] },
  failure: { performed: 'unknown', reason: 'TOKEN_UNREACHABLE', attempts: [FAILED] },
  cached: { performed: 'no', repeats: 1 },
};
const OTHERS = {
  denial: { decision: 'deny', reason: 'POLICY_DENIED', performed: 'no' },
  rejection: { operation: 'decrypt', reason: 'CIPHERTEXT_REJECTED', performed: 'yes', attempts: [FAILED] },
  attestation: { kind: 'attestation', operation: 'Attestation.Attest' },
  neighbour: { subject: `${subject}2`, performed: 'yes' },
};
const steps = fc.array(
  fc.constantFrom(...Object.keys({ ...USES, ...OTHERS }), 'denial', 'commit', 'commit', 'restart', 'crash'),
  { maxLength: 10 },
);

/** Runs the steps before, in and after a period, and returns the period's trail and key uses. */
async function trailAfter(
  aged: AgedLog,
  before: string[],
  isPruned: boolean,
  during: string[],
  after: string[],
) {
  let log = await aged.begin();
  const tick = (): string => {
    aged.clock.jump(1000);
    return new Date(aged.clock.now()).toISOString();
  };
  async function run(names: readonly string[]): Promise<number[]> {
    const uses: number[] = [];
    for (const name of names) {
      if (name === 'commit') await log.heads.commit();
      else if (name === 'restart' || name === 'crash') log = await restart(name);
      else {
        const { leafIndex } = await log.append(draftOf('api', USES[name] ?? OTHERS[name]));
        if (name in USES) uses.push(leafIndex);
      }
    }
    return uses;
  }
  async function restart(how: string) {
    if (how === 'restart') await log.close();
    else aged.storage = aged.storage.afterCrash('promised');
    return await aged.reopen();
  }

  await run(before);
  if (isPruned) {
    await aged.age(log);
    await log.retention.run();
    expect(log.reader.prunedBefore).toBe(512);
    await run(['crash', 'commit']);
  }
  const from = tick();
  const uses = await run(during);
  const to = tick();
  await run(after);
  const bytes = await ownTrail(log, subject, { from, to });
  await log.close();
  return { bytes, uses };
}

it('an honest trail verifies, and one without any one of its key uses does not', async () => {
  let forgeries = 0;
  const property = fc.property(
    steps,
    fc.boolean(),
    steps,
    steps,
    fc.nat(),
    async (before, isPruned, during, after, mask) => {
      const aged = new AgedLog();
      const { bytes, uses } = await trailAfter(aged, before, isPruned, during, after);
      const verdictOf = async (trail: Buffer) =>
        (await ownVerifier(trail, { verifierKeys: aged.signer.verifierKey })).verdict;
      expect(await verdictOf(bytes)).toBe('sound');
      expect(bytes.toString()).not.toMatch(/POLICY_DENIED|CIPHERTEXT_REJECTED/);

      const lines = linesOf(bytes);
      const shown = lines.flatMap((line) => /^entry (\d+)/.exec(line)?.[1] ?? []).map(Number);
      const more = shown.filter((_, i) => (mask >> i) & 1);
      for (const use of uses) {
        expect(await verdictOf(withholding(bytes, [use]))).toBe('incomplete');
        expect(await verdictOf(withholding(bytes, [use, ...more]))).toBe('incomplete');
        expect(await verdictOf(sealed(lines.filter((line) => !line.startsWith(`entry ${use} `))))).toBe(
          'changed',
        );
        forgeries++;
      }
    },
  );
  await fc.assert(property, { numRuns: 60, seed: 1 });
  expect(forgeries).toBeGreaterThan(50);
});
