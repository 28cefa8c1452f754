import { appendFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parseNote, parseVerifierKey, verifyNote } from '../../../broker/audit/tlog/note.ts';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, runLastmile, serveInstance } from '../../fakes/instance/instance.ts';
import {
  BILLING,
  operator,
  PAYMENTS,
  refusal,
  status,
  tokenOf,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { flawedRule, soundRule, withRule } from '../../fakes/policy/findings.ts';
import { lastmileIn } from './audit-checks.ts';
import { type InstanceRecord, RELEASES, type StoredInstance, unpackInstance } from './stored-instance.ts';
import { editPolicyText } from './utf16.ts';

/**
 * Runs the current broker on the configuration, state, audit log, tokens and certificates of an older broker that was
 * killed.
 */
describe.each(['bb7a259', ...RELEASES])(
  'the current broker on an instance directory written by commit %s',
  (commit) => {
    let stored: StoredInstance<InstanceRecord>;
    let instance: RunningInstance;
    let admin: ControlClient;
    let payments: LastmileClient;
    let message: Buffer;
    const bytes = (text: string): Buffer => Buffer.from(text, 'base64');

    beforeAll(async () => {
      stored = await unpackInstance(commit);
      message = bytes(stored.made.message);
      instance = await serveInstance(stored);
      // The clients' certificates expired long ago. The broker renewed them at startup.
      admin = await operator(instance);
      payments = await workload(instance, 'payments');
    });
    afterAll(async () => {
      payments?.close();
      admin?.close();
      await instance?.stop();
      if (stored !== undefined) await rm(stored.parent, { recursive: true, force: true });
    });

    it('signatures, MACs and ciphertexts from an older release still verify or decrypt, and its keys still sign and encrypt', async () => {
      const { signature, ciphertext, mac } = stored.made;
      const signed = { key: 'payments/jwt', algorithm: 'ES256', message } as const;
      expect(await payments.verify({ ...signed, signature: bytes(signature) })).toMatchObject({
        valid: true,
      });
      const again = await payments.sign(signed);
      expect(await payments.verify({ ...signed, signature: again.signature })).toMatchObject({ valid: true });
      const box = { key: 'payments/data', ciphertext: bytes(ciphertext) };
      expect(Buffer.from((await payments.decrypt(box)).plaintext).equals(message)).toBe(true);
      await payments.encrypt({ key: 'payments/data', plaintext: message });
      expect(await payments.verifyMac({ key: 'payments/webhook', message, mac: bytes(mac) })).toMatchObject({
        valid: true,
      });
    });

    it('keeps a workload frozen and a token drained as the older broker left them', async () => {
      const { freezes } = await admin.admin('ListFreezes', {});
      expect(freezes.filter(({ kind }) => kind === 'workload')).toMatchObject([
        { subject: BILLING, reason: 'a laptop' },
      ]);
      const billing = await workload(instance, 'billing');
      const refused = await refusal(billing.sign({ key: 'billing/invoices', algorithm: 'ES256', message }));
      billing.close();
      expect(refused.reason).toBe('CREDENTIAL_FROZEN');
      const seen = await status(admin);
      expect(tokenOf(seen, 'b').state).toBe('draining');
      expect(tokenOf(seen, 'a').state).toBe('ready');
      // The state is consistent with the audit log, although the broker was killed.
      expect(seen.warnings.join('\n')).not.toContain('older than the log');
    });

    it('closes a key to raw signing if the older broker made a JWT with it', async () => {
      const { keys } = await admin.admin('ListKeyVersions', {});
      const isClosed = (name: string) => keys.find(({ key }) => key === name).typedOnly;
      expect(['mint/tokens', 'payments/jwt'].map(isClosed)).toEqual([true, false]);
    });

    it("still enforces the older broker's monotonic guard value, used-up limits and spent approval", async () => {
      const mint = (seq: number) =>
        payments.signJwt({ key: 'mint/tokens', claims: { seq }, lifetimeSeconds: 300 });
      expect((await refusal(mint(6))).reason).toBe('POLICY_DENIED');
      await mint(8);
      const few = () => payments.sign({ key: 'mint/few', algorithm: 'ES256', message });
      await few();
      expect((await refusal(few())).reason).toBe('RATE_LIMITED');

      const list = [
        'approvals',
        'list',
        '--all',
        '--as',
        'alice',
        '--instance',
        instance.directory,
        '--json',
      ];
      const approvals = JSON.parse(await runLastmile(list)) as readonly { readonly id: string }[];
      expect(approvals.map(({ id }) => id)).toContain(stored.made.pending);
      const settle = {
        key: 'treasury/settlement',
        algorithm: 'ES256',
        message: Buffer.from('pay 100'),
      } as const;
      // The approval's single use is spent.
      expect((await refusal(payments.sign(settle))).reason).toBe('APPROVAL_REQUIRED');
    });

    it('`audit show` and `audit bundle` verify the approval of a signature that the older broker produced', async () => {
      const filter = '--key treasury/settlement --kind key-use --decision allow --limit 1';
      const [{ leafIndex, entry }] = (await lastmileIn(stored, `audit list ${filter} --as auditor`)).entries;
      expect(await lastmileIn(stored, `audit show ${leafIndex} --as operator`)).toMatchObject({
        approvals: [{ approver: 'alice' }],
        approval: { problems: [], untold: [] },
      });
      const bundle = `audit bundle --workload ${PAYMENTS} --from ${entry.time} --out b.bundle --as auditor`;
      expect(await lastmileIn(stored, bundle)).toMatchObject({ verdict: 'sound', logs: [{ approved: 1 }] });
    });

    it('keeps the policy history, and loads a new policy', async () => {
      const { activations } = await admin.admin('ListPolicies', {});
      expect(activations.map(({ policyHash }) => policyHash)).toContain(stored.made.policyBefore);
      const { policyHash } = await admin.admin('ReloadPolicy', {});
      editPolicyText(instance, (text) => `${text}\n# looked through\n`);
      expect((await admin.admin('ReloadPolicy', {})).policyHash).not.toBe(policyHash);
    });

    it('raises an alarm for each finding of its policy, and refuses only a change that adds one', async () => {
      const outdated = async () => (await status(admin)).alarms.filter(({ id }) => id === 'policy-outdated');
      const before = await outdated();
      // The development policy has had this certificate rule since the first release.
      const isNamed = before.some(({ summary }) => summary.includes('`payments-issues-certificates`'));
      expect(isNamed).toBe(RELEASES.includes(commit));

      const added = JSON.stringify(flawedRule('added'));
      editPolicyText(instance, (text) => withRule(text, flawedRule('added')));
      const { message } = await refusal(admin.admin('ReloadPolicy', {}));
      expect(message).toContain('`added`');
      expect(message).not.toContain('payments-issues-certificates');
      editPolicyText(instance, (text) => text.replace(added, JSON.stringify(soundRule('added'))));
      await admin.admin('ReloadPolicy', {});
      expect(await outdated()).toHaveLength(before.length);
    });

    it('has a valid audit log that extends the stored checkpoint', async () => {
      const { checkpoint, verifierKey, entries } = stored.made;
      const kept = join(stored.parent, 'kept');
      await appendFile(kept, checkpoint);
      const as = ['--as', 'auditor', '--instance', instance.directory];
      const verified = await runLastmile([
        'audit',
        'verify',
        '--verifier-key',
        verifierKey,
        '--checkpoint',
        kept,
        ...as,
      ]);
      expect(verified).toMatch(/^result: +valid$/m);
      expect(verified).toMatch(/^extends: /m);
      expect((await status(admin)).logSize).toBeGreaterThan(entries);
      const { checkpoint: newest } = await admin.audit('GetCheckpoint', { fresh: true });
      expect(verifyNote(parseNote(newest), [parseVerifierKey(verifierKey)])).toHaveLength(1);
    });

    it('an instance from an older release restarts, returns its drained token to service, and signs', async () => {
      admin.close();
      payments.close();
      expect(await instance.end()).toBe(0);
      instance = await instance.serveAgain();
      admin = await operator(instance);
      payments = await workload(instance, 'payments');
      await admin.admin('UndrainToken', { token: 'b', reason: 'it stays' });
      await untilStatus(admin, (seen) => tokenOf(seen, 'b').state === 'ready');
      await payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message });
    });
  },
);
