/** Six weeks of a release pipeline against a real broker, and a thief whose OIDC tokens are as genuine as the pipeline's. */

import { hash } from 'node:crypto';
import { join } from 'node:path';
import { connect, type LastmileClient } from '../../../broker/client/client.ts';
import type { FakeIssuer } from '../../fakes/identity/issuers.ts';
import type { RunningInstance } from '../../fakes/instance/instance.ts';
import { readProfile } from '../../fakes/instance/instance-clients.ts';

/** Matches the offset in backdated-lastmile.ts. */
const DAYS = 42;
const USES_PER_RUN = 100;
/** The thief's 41 uses, by day. */
const THEFTS = new Map([
  [11, 9],
  [23, 20],
  [37, 12],
]);

export interface Traffic {
  /** The run ids that the CI system would list. */
  readonly runs: string[];
  /** Leaf indexes from the broker's responses. */
  readonly honest: Set<number>;
  readonly stolen: Set<number>;
  /** The SHA-256 of each wrapped data key, by the leaf index of its creation. Every run unwraps the first one. */
  readonly dataKeys: Map<number, string>;
}

/** Advances the audit clock to the present. @param uses the total, including the thief's */
export async function generateTraffic(
  instance: RunningInstance,
  github: FakeIssuer,
  uses: number,
): Promise<Traffic> {
  const traffic: Traffic = { runs: [], honest: new Set(), stolen: new Set(), dataKeys: new Map() };
  const { target, brokerId, trustBundle } = readProfile(instance, 'payments');
  let runId = 9_100_000_000;
  /** The build cache's wrapped key. The first run creates it, and the others unwrap it. */
  let cacheKey: Uint8Array | undefined;

  const use = async (client: LastmileClient, n: number): Promise<number> => {
    const message = Buffer.from(`artifact ${n} of run ${runId}`);
    if (n % 10 > 2)
      return (await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message })).log.leafIndex;
    if (n % 10 === 2)
      return (await client.mac({ key: 'payments/webhook', algorithm: 'HS256', message })).log.leafIndex;
    const key = 'payments/data';
    if (n % 10 === 1 && cacheKey) return (await client.decrypt({ key, ciphertext: cacheKey })).log.leafIndex;
    const { wrapped, log } = await client.generateDataKey({ key });
    cacheKey ??= wrapped;
    traffic.dataKeys.set(log.leafIndex, hash('sha256', wrapped));
    return log.leafIndex;
  };
  const run = async (length: number, leaves: Set<number>): Promise<string> => {
    const id = String(++runId);
    await using client = await connect({
      target,
      brokerId,
      deadlineMs: 30_000,
      selfSigned: { trustBundleFile: join(instance.directory, trustBundle) },
      evidence: { from: 'callback', kind: 'oidc', get: () => github.mint({ run_id: id }) },
    });
    for (const leaf of await Promise.all(Array.from({ length }, (_, n) => use(client, n)))) leaves.add(leaf);
    return id;
  };

  const honest = [...THEFTS.values()].reduce((left, stolen) => left - stolen, uses);
  for (let day = 1; day <= DAYS; day++) {
    const stolen = THEFTS.get(day);
    if (stolen !== undefined) await run(stolen, traffic.stolen);
    const due = Math.round((honest * day) / DAYS);
    while (traffic.honest.size < due)
      traffic.runs.push(await run(Math.min(USES_PER_RUN, due - traffic.honest.size), traffic.honest));
    process.kill(instance.pid, 'SIGUSR2');
    await Promise.race([instance.says(new RegExp(`the log is ${DAYS - day} days behind`)), instance.ended]);
  }
  return traffic;
}
