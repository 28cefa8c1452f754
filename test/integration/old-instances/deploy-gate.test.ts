/** The current deploy gate reads the proofs and trust files that the fixtures hold. */

import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { serveInstance } from '../../fakes/instance/instance.ts';
import { lastmileIn } from './audit-checks.ts';
import { GATED_FILES } from './renewals-and-quorums.ts';
import { LEDGER } from './retries.ts';
import { type StoredInstance, unpackInstance, WITH_QUORUMS } from './stored-instance.ts';

const METHODS = { alice: 'jws', bob: 'sshsig', carol: 'jws' };

describe.each(WITH_QUORUMS.flatMap((commit) => [commit, `${commit}-cluster`]))('the fixture %s', (name) => {
  const cleanup = new AsyncDisposableStack();
  let stored: StoredInstance;

  beforeAll(async () => {
    stored = await unpackInstance(name);
    cleanup.defer(() => rmSync(stored.parent, { recursive: true }));
    if (name.endsWith('-cluster')) return;
    cleanup.adopt(await serveInstance(stored), async (broker) => void (await broker.end()));
  });
  afterAll(() => cleanup.disposeAsync());

  describe.each(GATED_FILES)('$file', ({ file, key, voters }) => {
    const path = `gate/${file}`;
    const storedTrust = `--trust ${path}.trust.yaml`;

    async function expectToPass(options: string): Promise<void> {
      expect(await lastmileIn(stored, `verify ${key} ${path} ${options}`)).toMatchObject({
        valid: true,
        requester: LEDGER,
        approvers: voters.map((approver) => ({ approver, method: METHODS[approver] })),
      });
    }

    it('passes with the stored proof and trust file', () => expectToPass(storedTrust));

    it('is refused with other content', async () => {
      writeFileSync(join(stored.parent, 'other.tar'), 'other content');
      const verify = `verify ${key} other.tar --signature ${path}.sig --proof ${path}.proof ${storedTrust}`;
      expect((await typeIn(stored.parent, verify.split(' '))).code).toBe(4);
    });

    it('passes with a trust file that is written today', async () => {
      const keys = `--public-key ${path}.pem --verifier-key ${stored.made.verifierKey}`;
      const trust = `policy trust instance/policy.yaml --key ${key} ${keys} --out ${file}.yaml`;
      expect(await typeIn(stored.parent, trust.split(' '))).toMatchObject({ code: 0 });
      await expectToPass(`--trust ${file}.yaml`);
    });

    // A member needs PostgreSQL.
    if (name.endsWith('-cluster')) return;

    it('passes with a proof that is fetched today from the stored audit log', async () => {
      const use = stored.made.since060.gatedUses[file];
      await lastmileIn(stored, `receipt ${use} --proof ${file}.proof --as ledger`);
      await expectToPass(`--proof ${file}.proof ${storedTrust}`);
    });
  });
});
