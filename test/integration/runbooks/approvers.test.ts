// @module-tag slow

/** Runs docs/runbooks/approver-keys-lost.md under governance: first one key is lost, then too many for a quorum. */

import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Guide } from '../../fakes/commands/guide.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { edit } from '../../fault/broker/harness.ts';
import { APPROVERS, idOf, writeProfiles } from '../approvals/treasury.ts';
import { moveData, OnCall } from './on-call.ts';

const LONG = { timeout: 180_000 };
const SIGN = 'sign vault/key message --as payments';
let at: OnCall;
let runbook: Guide;

const publicKeyOf = (name: string): string => readFileSync(at.file(`${name}.key.pub`), 'utf8').trim();

function makeKey(name: string): string {
  for (const file of [`${name}.key`, `${name}.key.pub`]) rmSync(at.file(file), { force: true });
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', name, '-f', at.file(`${name}.key`)]);
  return publicKeyOf(name);
}

/** Discards the approver's key and puts a new public key into the proposal. */
const replaceKey = (name: string): void => edit(at.file('policy.new.yaml'), publicKeyOf(name), makeKey(name));

/** Signs with approvals from the named approvers. */
async function signWith(...names: string[]): Promise<void> {
  const [, approval] = /approvals show (\w+)/.exec(await at.types(SIGN, 1))!;
  for (const name of names)
    await at.types(`approvals approve ${approval} --as ${name} --ssh-key ${name}.key --yes`);
  await at.types(SIGN);
}

beforeAll(async () => {
  at = new OnCall(await startInstance({ prepare: moveData }));
  runbook = at.open('approver-keys-lost.md').without('Override');
  await writeProfiles(at.instance);
  const people = APPROVERS.map(
    (id) =>
      `  - { id: ${id}, spiffeId: ${idOf(id)}, keys: [{ method: sshsig, publicKey: "${makeKey(id)}" }] }\n`,
  );
  appendFileSync(
    join(at.instance.directory, 'policy.yaml'),
    `  - { id: vault, workloads: ["${PAYMENTS}"], keys: [vault/key], operations: [sign], quorum: { approvals: 2, of: security, within: 1h } }
approvers:\n${people.join('')}${runbook.take()}\n`,
  );
  await at.types('policy reload');
  await at.types('keys create vault/key --purpose sign --algorithm ES256');
  await at.types('encrypt payments/data message --out message.enc --as payments');
  await signWith('alice', 'bob');
});
afterAll(() => at?.instance.stop());

it(
  "an approver's lost key is replaced through a policy change that the other approvers approve",
  LONG,
  async () => {
    expect(await runbook.follow('1.')).not.toContain('no quorum');
    await runbook.follow('2.');
    await runbook.next('3.');
    replaceKey('alice');
    const [, APPROVAL = ''] = /approval: +(\S+)/.exec(await runbook.next('3.'))!;
    await runbook.follow('Steps', { APPROVAL });
    await signWith('alice', 'carol');
  },
);

it(
  'the runbook for losing too many approvers restores approvals with a new audit log, and keeps the keys and governance',
  LONG,
  async () => {
    expect(await runbook.next('Quorum lost')).toContain('vault (1 of 2)');
    await runbook.follow('A.');
    for (const name of ['bob', 'carol']) replaceKey(name);
    await runbook.follow('B.');
    await at.configures(runbook.take('B.'));
    await runbook.follow('B.');
    await writeProfiles(at.instance);
    expect(await at.types('freezes')).toContain('bob');
    await runbook.follow('Quorum lost');
    // The old log is checked first, and the valid new log must not hide its failure.
    const forged = await runbook.paste('--verifier-key @old.vkey', { '@old.vkey': '@new.vkey' });
    expect(forged.code, forged.printed).toBe(4);
    await runbook.follow('Verify recovery');

    await signWith('bob', 'carol');
    expect(await at.types('decrypt payments/data message.enc --as payments')).toBe('a message');
    expect(await at.types('audit query --operation log.accept --format jsonl', 5)).toMatch(
      /follows example\.org\/lastmile\/development \d+ /,
    );
    appendFileSync(join(at.instance.directory, 'policy.yaml'), '# by one person alone\n');
    expect(await at.types('policy reload', 1)).toContain('governance');
    expect(runbook.left()).toEqual([]);
  },
);
