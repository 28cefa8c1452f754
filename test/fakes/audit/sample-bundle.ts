/** An audit bundle that has every part: two logs, a rotation of the key, witnesses, evidence, and votes of each kind. */

import { buffer } from 'node:stream/consumers';
import { signNote } from '../../../broker/audit/publish/signers.ts';
import { formatOriginList } from '../../../broker/audit/tlog/heads/origins.ts';
import { fetchBundle } from '../../../broker/cli/commands/audit/bundle/fetch.ts';
import { jwsVoter, passkeyVoter, sshVoter } from '../bundle-voters.ts';
import { ExportingLog, minute } from './exporting-log.ts';
import { makeLogSigner } from './log-signer.ts';
import { inField, linesOf, sealed } from './tampered-bundle.ts';
import { FakeWitness, witnessPolicyText } from './witness.ts';

export interface SampleBundle {
  readonly bytes: Buffer;
  readonly witnesses: readonly FakeWitness[];
  /** The texts of the files that a verifier is given. Two witnesses are a quorum. */
  readonly trust: { readonly originsKeys: string; readonly witnessPolicy: string };
}

/** @param seconds the time of the cosignatures; default now */
export function cosigned(bundle: Uint8Array, witnesses: readonly FakeWitness[], seconds?: number): Buffer {
  const cosign = inField(1, (note) => note + witnesses.map((one) => one.cosign(note, seconds)).join(''));
  return sealed(linesOf(bundle).map((line) => (line.startsWith('checkpoint ') ? cosign(line) : line)));
}

/**
 * Covers minutes 10 to 20, in which log `a` has 4 entries of the subject (plus one before and one after) and log `b`
 * has 1.
 */
export async function sampleBundle(listExpires = minute(60)): Promise<SampleBundle> {
  await using a = await ExportingLog.open('log.example.org/a');
  await using b = await ExportingLog.open('log.example.org/b');
  const generation = await a.use({ kind: 'software-generation', subject: 'lastmile' });
  await a.use();
  for (const { log } of [a, b]) await log.heads.commit();
  await a.use();

  a.now = b.now = minute(10);
  const attested = { evidence: [{ digest: a.keep('evidence', 'header.claims') }] };
  await a.use({ generation, attested, policy: a.keep('policy', 'version: 1\n') });
  await Promise.all(
    Array.from({ length: 300 }, (_, n) => a.use({ subject: `spiffe://example.org/${n % 7}` })),
  );
  await a.rotateKey();
  await a.approvedUse([jwsVoter(), sshVoter(), passkeyVoter()]);
  await a.use({ decision: 'deny', key: 'another key\u001b[2J' });
  await b.use();

  a.now = b.now = minute(20);
  await a.use();
  await a.log.heads.commit();
  await a.use();

  const lister = makeLogSigner('example.org/origins');
  const retired = {
    origin: 'log.example.org/old',
    ...makeLogSigner('log.example.org/old'),
    until: minute(5),
  };
  const logs = [...[a, b].map(({ log, signer }) => ({ origin: log.origin, ...signer })), retired];
  const origins = await signNote(formatOriginList({ issued: minute(0), expires: listExpires, logs }), [
    lister,
  ]);
  const { chunks } = await fetchBundle(
    [a.asBroker(), b.asBroker()],
    { from: minute(10), to: minute(20) },
    origins,
  );
  const witnesses = ['w1', 'w2', 'w3'].map((name) => new FakeWitness(`witness.example/${name}`));
  return {
    bytes: cosigned(await buffer(chunks), witnesses),
    witnesses,
    trust: { originsKeys: lister.verifierKey, witnessPolicy: witnessPolicyText(witnesses, 2) },
  };
}
