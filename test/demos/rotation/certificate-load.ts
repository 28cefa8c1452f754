/** Certificates are issued and revoked without pause while their issuer's key is replaced, and OpenSSL checks each against its CRL. */

import type { X509Certificate } from 'node:crypto';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { ISSUING, type IssuingCa } from '../../fakes/certificates/issuing-ca.ts';
import { until } from '../../fault/broker/harness.ts';
import type { Table } from './table.ts';

/** A rotation finishes when the previous version's last certificate expires. */
const LIFETIME_SECONDS = 15;
const STEP_LIMIT_MS = 120_000;

/** Starts the load, which runs until `end` is called or it is disposed. */
export function certificateLoad(ca: IssuingCa, admin: ControlClient, table: Table) {
  let isOver = false;
  /** The newest key version that has issued a verified certificate. */
  let issuing = 0;
  const check = async (leaf: X509Certificate, expected: 'good' | 'revoked'): Promise<boolean> => {
    const verdict = await ca.verdict(leaf);
    if (verdict !== 'good' && verdict !== 'revoked') throw new Error(`no verdict by its CRL: ${verdict}`);
    return verdict === expected;
  };
  /** Returns the problem of the issuing version's CRL, if any. The broker waits for the CRL until half of the deadline. */
  const revoke = async (leaf: X509Certificate, version: number): Promise<string | undefined> => {
    const request = { serials: [leaf.serialNumber], reasonCode: 'superseded', reason: 'renewed' };
    const { crls } = await admin.admin('RevokeCertificates', request, { deadlineMs: STEP_LIMIT_MS });
    return crls.find((crl) => crl.version === version)?.problem;
  };
  const repeat = async (): Promise<void> => {
    while (!isOver)
      await table.count('certificates, good by openssl and their CRL', async (counted) => {
        const { leaf, version } = await ca.issue(LIFETIME_SECONDS, counted);
        if (!(await check(leaf, 'good'))) return false;
        issuing = Math.max(issuing, version);
        await table.count('revocations, found by openssl in that CRL', async ({ onRetry }) => {
          // A broker that is being replaced stores the revocation, but needs a retry to sign the CRL.
          const problem = await revoke(leaf, version);
          if (problem) {
            onRetry(1, new Error(problem));
            await revoke(leaf, version);
          }
          return check(leaf, 'revoked');
        });
        return true;
      });
  };
  const running = Promise.all([repeat(), repeat()]);
  const end = async (): Promise<void> => {
    isOver = true;
    await running;
  };
  /** Performs a rotation's manual step. Resolves to the new version once it issues and the old one is deactivated. */
  const certifyNext = async (): Promise<number> => {
    const states = async () =>
      (await admin.admin('GetKey', { key: ISSUING })).versions.map(({ state }) => state);
    await until(
      'the next version is made',
      async () => (await states()).includes('pre-activation'),
      STEP_LIMIT_MS,
    );
    const { version, requests } = await admin.admin('CreateCsr', { key: ISSUING });
    for (const { der } of requests) await ca.certify(der);
    await until('it issues', () => issuing === version, STEP_LIMIT_MS);
    await until(
      'the one before has ended',
      async () => (await states()).at(-2) === 'deactivated',
      STEP_LIMIT_MS,
    );
    return version;
  };
  return {
    async replaceIssuer(versions: Map<string, number>): Promise<void> {
      await admin.admin(
        'RotateKey',
        { key: ISSUING, reason: 'a year old', overlapSeconds: 0 },
        { deadlineMs: STEP_LIMIT_MS },
      );
      versions.set(ISSUING, await certifyNext());
    },
    certifyNext,
    end,
    [Symbol.asyncDispose]: end,
  };
}
