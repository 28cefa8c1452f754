/** The current broker continues the ML-DSA CA of each release, on NSS. test/integration/old-instances has the fixtures. */

import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { serveInstance } from '../fakes/instance/instance.ts';
import { NSS_DATABASE } from '../integration/old-instances/dossiers-and-claims.ts';
import { addNssToken, issue, revoke } from '../integration/old-instances/record-ml-dsa.ts';
import { unpackInstance, WITH_DOSSIERS } from '../integration/old-instances/stored-instance.ts';
import { NEWER_NSS } from './newer-nss.ts';
import { counterpart, GCC } from './support.ts';

counterpart('the ML-DSA CA of an earlier release', [...NEWER_NSS, GCC], () => {
  test.each(WITH_DOSSIERS)(
    'issues under the root of release %s, and continues its CRL',
    { timeout: 180_000 },
    async (commit) => {
      await using cleanup = new AsyncDisposableStack();
      const stored = await unpackInstance(`${commit}-ml-dsa`);
      cleanup.defer(() => rmSync(stored.parent, { recursive: true }));
      const database = await addNssToken(stored, cleanup);
      execFileSync('cp', ['-aT', join(stored.parent, NSS_DATABASE), database]);
      cleanup.adopt(await serveInstance(stored), async (broker) => void (await broker.end()));

      const issued = new X509Certificate(await issue(stored, generateKeyPairSync('ml-dsa-65').publicKey));
      expect(issued.verify(new X509Certificate(stored.made.root).publicKey)).toBe(true);
      const crl = await revoke(stored, stored.made.valid);
      expect(crl.revoked).toBe(2);
      expect(crl.number).toBeGreaterThan(stored.made.crlNumber);
    },
  );
});
