/** The CI job whose bound approvals, encryption context and passcode records the fixtures hold. */

import { hash } from 'node:crypto';
import { join } from 'node:path';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type At, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const github = new FakeIssuer('github');

export const JOB = github.spiffeId;
export const ENCRYPTION_CONTEXT = { customer: 'Zoë', table: 'cards' };
export const ESCROW = { key: 'job/recovery', passcode: '271828' };

/** Each file's content is its name. */
const CHECKSUMS = ['a.tar', 'b.tar'].map((name) => `${hash('sha256', name)}  ${name}\n`).join('');

/** The issuer has a new key in each process, so call this before the broker starts. */
export async function trustJobIssuer(at: At): Promise<void> {
  await editYaml(at, (yaml) => yaml.set('attestation', attestationOf(at.directory, [github])));
}

/** Connects as the recorded run, unless `claims` name another. `now` is the broker's time. */
export function connectJob(
  at: At,
  claims: Record<string, string> = {},
  now = Date.now(),
): Promise<LastmileClient> {
  return connectWithToken(at, () => github.mint(claims, { now }));
}

export function mintJobToken() {
  return github.mint();
}

/** Each connection has a new key. */
export function connectWithToken(at: At, get: typeof mintJobToken): Promise<LastmileClient> {
  return workload(at, 'payments', {
    svid: undefined,
    selfSigned: { trustBundleFile: join(at.directory, 'pki/ca.crt') },
    evidence: [{ kind: 'oidc', from: 'callback', get }],
    deadlineMs: 28_000,
  });
}

export function signBound(job: LastmileClient) {
  return job.sign({ key: 'job/bound', algorithm: 'ES256', message: 'release' });
}

export function signListed(job: LastmileClient, name: string) {
  const digest = hash('sha256', name, 'buffer');
  return job.sign({ key: 'job/files', algorithm: 'ES256', digest, manifest: CHECKSUMS });
}
