/** The current code reads the audit log, envelope, bundle, archive and backup of each release. */

import { hash } from 'node:crypto';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { bundleReport, expectAuditTrail, expectFreezes, expectImpact, lastmileIn } from './audit-checks.ts';
import {
  BACKDATED_SIGNATURES,
  ENVELOPE_PLAINTEXT,
  RELEASES,
  type StoredInstance,
  unpackInstance,
} from './stored-instance.ts';

it('finds the fixtures of releases 0.1.0 to 0.9.0', () => {
  expect(RELEASES).toEqual(
    expect.arrayContaining([
      '11ca0926',
      '143a45c1',
      'b3b1e193',
      '94853043',
      'dfc593d1',
      '272d8b9d',
      'd82c93cc',
      'ba7a6240',
      '09644279',
    ]),
  );
});

describe.each(RELEASES)('an instance whose data was written by the earlier build %s', (commit) => {
  let stored: StoredInstance;
  let broker: RunningInstance | undefined;
  const path = (name: string): string => join(stored.parent, name);
  const lastmile = (line: string) => lastmileIn(stored, line);

  beforeEach(async () => {
    stored = await unpackInstance(commit);
  });
  afterEach(async () => {
    await broker?.end();
    await rm(stored.parent, { recursive: true, force: true });
  });

  async function expectEnvelopeToDecrypt(): Promise<void> {
    expect(await readFile(path('envelope'), 'latin1')).toMatch(/^lastmile-envelope-/);
    await lastmile('decrypt payments/data envelope --out plaintext --as payments');
    expect(await readFile(path('plaintext'), 'utf8')).toBe(ENVELOPE_PLAINTEXT);
  }

  it('the current broker starts on the old data, reads its audit log and archive, and decrypts its envelope-encrypted file', async () => {
    broker = await serveInstance(stored);
    await expectAuditTrail(stored);
    // make.ts archives the first 256 entries.
    const archived = await lastmile(`audit show 255 --verifier-key ${stored.made.verifierKey} --as auditor`);
    expect(archived.entry).toMatchObject({
      leaf: 255,
      subject: PAYMENTS,
      key: 'payments/jwt',
      operation: 'sign',
    });
    await expectEnvelopeToDecrypt();
  });

  it("verifies an older release's audit bundle offline, and rejects a modified copy", async () => {
    const trusted = `--verifier-key ${stored.made.verifierKey}`;
    expect(await lastmile(`audit verify payments.bundle ${trusted}`)).toMatchObject(
      bundleReport(stored.made),
    );
    const bundle = await readFile(path('payments.bundle'), 'utf8');
    await writeFile(path('forged.bundle'), bundle.replace('"mint/few"', '"mint/two"'));
    expect((await typeIn(stored.parent, `audit verify forged.bundle ${trusted}`.split(' '))).code).toBe(4);
  });

  it('`audit restore` brings back audit entries that an older release archived, and they can then be queried and verified', async () => {
    const directories = '--directory instance/audit --archive instance/archive';
    await lastmile(`audit fsck ${directories}`);
    expect(await lastmile(`audit restore ${directories}`)).toMatchObject({ entries: 256, prunedBefore: 0 });
    await rm(path('instance/archive/0000000000000000'), { recursive: true });
    broker = await serveInstance(stored);

    const { from, verifierKey } = stored.made;
    const impact = await lastmile(
      `audit impact --workload ${PAYMENTS} --until ${from} --limit 1000 --as auditor`,
    );
    expect(impact).toMatchObject({ gaps: [], signed: { count: BACKDATED_SIGNATURES } });
    const first = impact.signed.listed.find(
      ({ input }: { input: string }) => input === hash('sha256', 'order 0'),
    );
    const trusted = `--verifier-key ${verifierKey} --as auditor`;
    expect((await lastmile(`audit show ${first.leaf} ${trusted}`)).entry).toMatchObject({
      input: { sha256: hash('sha256', 'order 0', 'base64url') },
    });
    expect(
      await lastmile(
        `audit bundle --workload ${PAYMENTS} --from ${first.time} --to ${from} --out old.bundle ${trusted}`,
      ),
    ).toMatchObject({ verdict: 'sound', logs: [{ inPeriod: BACKDATED_SIGNATURES }] });
  });

  it('`restore --keep-log` rebuilds a deleted state directory from a backup made by an earlier Lastmile release', async () => {
    await rm(path('instance/state'), { recursive: true });
    await lastmile(`restore backup --keep-log --reason test --verifier-key ${stored.made.verifierKey}`);
    broker = await serveInstance(stored);
    await expectAuditTrail(stored);
    await expectEnvelopeToDecrypt();
    await expectFreezes(stored);
  });

  it('verifies, queries and restores the backup on a replacement machine', async () => {
    for (const lost of ['state', 'audit', 'archive'])
      await rm(join(stored.directory, lost), { recursive: true });
    await mkdir(path('instance/archive'));
    const trusted = `--verifier-key ${stored.made.verifierKey}`;
    const { entries } = await lastmile(`backup verify backup ${trusted}`);
    expect(entries).toBeGreaterThan(stored.made.entries);
    await expectImpact(stored, '--directory backup/log');
    expect((await lastmile(`restore backup --reason test ${trusted}`)).newLog).toMatchObject({
      knownUntil: { leafIndex: entries - 1 },
      spentRules: [
        'three-in-a-life',
        ...(stored.made.retries ? ['ledger-budget'] : []),
        ...(stored.made.pool ? ['daily', 'weekly', 'limit:monthly'] : []),
        ...(stored.made.since060 ? ['quarterly', 'yearly'] : []),
        ...(stored.made.job ? ['maxDecryptions of recovery'] : []),
      ],
      frozenRules: ['rising'],
    });
  });
});
