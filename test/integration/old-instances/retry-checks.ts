/** Checks the retry records, origins and envelope that both the standalone and the cluster fixture hold. */

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { issueSvid, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { approve } from '../../fakes/instance/instance-people.ts';
import { lastmileIn } from './audit-checks.ts';
import { connectJob, signBound } from './ci-job.ts';
import { ALICES_RUN, LOGIN_ACTORS, listFreezesAs, svidOptions } from './logins.ts';
import { LEDGER, type LedgerRequest, RETRY_CASES, send } from './retries.ts';
import { ENVELOPE_PLAINTEXT, type ReleaseRecord, type StoredInstance } from './stored-instance.ts';

/** An instance that hour-later-lastmile.ts serves, after `trustJobIssuer`. */
export type Served = StoredInstance<Required<ReleaseRecord>>;

export const SLOW = { deadlineMs: 28_000 };

function usedUp({ key }: LedgerRequest): string {
  return key.startsWith('budget/') ? 'RATE_LIMITED' : 'APPROVAL_REQUIRED';
}

export const RETRY_CHECKS: Record<string, (served: Served) => Promise<void>> = {
  async 'answers a retry of a signature without a new charge or approval, and only for the same input'(
    served,
  ) {
    await using ledger = await workload(served, 'ledger', SLOW);
    expect(served.made.retries).toMatchObject(RETRY_CASES.map(({ key }) => ({ key })));
    for (const request of served.made.retries.filter(({ operation }) => operation === 'sign')) {
      const fresh = await refusal(send(ledger, { ...request, requestId: `another ${request.requestId}` }));
      expect(fresh.reason, request.key).toBe(usedUp(request));
      const changed = await refusal(send(ledger, { ...request, input: 'another input' }));
      expect(changed.reason, request.key).toBe('REQUEST_INVALID');
      expect(await send(ledger, request), request.key).toMatchObject({ version: 1 });
    }
  },

  async 'treats a retry with a secret input as a new request, so that it confirms no guess'(served) {
    await using ledger = await workload(served, 'ledger', SLOW);
    for (const request of served.made.retries.filter(({ operation }) => operation !== 'sign'))
      for (const input of [request.input, 'another input'])
        expect((await refusal(send(ledger, { ...request, input }))).reason, request.key).toBe(
          usedUp(request),
        );
  },

  async 'refuses a frozen key under a new certificate, and accepts another key'(served) {
    const renew = `req -x509 -config /dev/null -key leaked.key -subj /CN=renewed -CA ca.crt -CAkey ca.key -days 1 -out renewed.crt
      -addext subjectAltName=URI:${LEDGER} -addext basicConstraints=critical,CA:false
      -addext keyUsage=critical,digitalSignature -addext extendedKeyUsage=clientAuth,serverAuth`;
    execFileSync('openssl', renew.split(/\s+/), { cwd: join(served.directory, 'pki') });
    await issueSvid(served, 'fresh', { spiffeId: LEDGER, lifeMs: 86_400_000 });
    const mac = async (certificate: string, key: string) => {
      await using client = await workload(served, 'ledger', svidOptions(served, certificate, key));
      return await client.mac({ key: 'payments/webhook', message: 'm' });
    };
    expect((await refusal(mac('renewed', 'leaked'))).reason).toBe('CREDENTIAL_FROZEN');
    expect((await mac('fresh', 'fresh')).mac).toHaveLength(32);
  },

  async 'ends a login when its origin is frozen'(served) {
    expect((await refusal(listFreezesAs(served, 'stolen'))).reason).toBe('CREDENTIAL_FROZEN');
    expect(await listFreezesAs(served, 'working')).toHaveLength(served.made.cutOffAt ? 4 : 3);
    await lastmileIn(
      served,
      `freeze claim github:actor_id=${LOGIN_ACTORS.working} --reason left --as operator`,
    );
    expect((await refusal(listFreezesAs(served, 'working'))).reason).toBe('CREDENTIAL_FROZEN');
  },

  async 'bars an approver from the run in which she acted, and from no other'(served) {
    const request = async (run_id: string) => {
      await using job = await connectJob(served, { run_id }, Date.parse(served.made.to) + 3_600_000);
      return (await refusal(signBound(job))).metadata;
    };
    const alice = { id: 'alice', keyFile: join(served.directory, 'approvers/alice.pem') };
    expect(await request(ALICES_RUN.run_id)).toMatchObject({ approvers: 'too-few' });
    expect(await approve(served, alice, (await request('6')).approval)).toMatchObject({ code: 0 });
  },

  async 'decrypts a version 2 envelope'(served) {
    expect(readFileSync(join(served.parent, 'envelope'), 'latin1')).toMatch(/^lastmile-envelope-v2\n/);
    await lastmileIn(served, 'decrypt payments/data envelope --out plaintext --as payments');
    expect(readFileSync(join(served.parent, 'plaintext'), 'utf8')).toBe(ENVELOPE_PLAINTEXT);
  },
};
