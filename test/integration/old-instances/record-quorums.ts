/** Records the proofs of `GATED_FILES`, and the approval requests of `WAITING_KEYS`. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import { type At, operator, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import type { Release } from './release.ts';
import { GATED_FILES, type QuorumRecord, WAITING_KEYS, WAITING_MESSAGE } from './renewals-and-quorums.ts';

const LONG_WAIT_MS = 86_400_000;

/** Returns the lines of `approvers` for bob, who has an SSH key, and carol. Call it before the broker starts. */
export async function addApprovers(directory: string): Promise<string> {
  const bob = await makePerson(directory, 'bob');
  const carol = await makePerson(directory, 'carol');
  const sshKey = join(directory, 'approvers/bob.key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'bob', '-f', sshKey]);
  const publicKey = readFileSync(`${sshKey}.pub`, 'utf8').trim();
  const keys = `[{ method: sshsig, publicKey: "${publicKey}" }]`;
  return `  - { id: bob, spiffeId: ${bob.spiffeId}, keys: ${keys} }\n${carol.block}`;
}

export async function approve(release: Release, at: At, id: string, approver: string): Promise<void> {
  const file = join(at.directory, 'approvers', approver);
  const key = approver === 'bob' ? `--ssh-key ${file}.key` : `--jws-key ${file}.pem`;
  const { act } = JSON.parse(await release.lastmile(at, `approvals show ${id} --as ${approver} --json`));
  const list = JSON.parse(act).content.kind === 'manifest' ? ` --attachment ${file}.sums` : '';
  if (list !== '') await release.lastmile(at, `approvals show ${id} --as ${approver}${list}`);
  await release.lastmile(at, `approvals approve ${id} --as ${approver} ${key} --yes${list}`);
}

export async function leaveProofs(release: Release, at: At): Promise<QuorumRecord['gatedUses']> {
  const gate = join(at.directory, '../gate');
  mkdirSync(gate);
  await using admin = await operator(at);
  const { verifierKey } = await admin.audit('GetCheckpoint', {});
  const uses: Record<string, string> = {};
  for (const { file, key, voters } of GATED_FILES) {
    const path = join(gate, file);
    writeFileSync(path, `content of ${file}`);
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
    const sign =
      key === 'gate/listed'
        ? `sign-files ${key} ${path} --proof`
        : `sign ${key} ${path} --out ${path}.sig --proof ${path}.proof`;
    const ask = [...sign.split(' '), '--json', '--as', 'ledger', '--instance', at.directory];
    const { printed } = await runCommand(ask, { program: release.program });
    const id = /"approval": "(\w+)"/.exec(printed)?.[1];
    if (id === undefined) throw new Error(`no approval was requested:\n${printed}`);
    for (const voter of voters) await approve(release, at, id, voter);
    await release.lastmile(at, `${sign} --wait-for-approval 1m --as ledger`);

    writeFileSync(`${path}.pem`, (await admin.admin('GetKey', { key })).versions[0]!.publicKeyPem);
    const trust = `policy trust ${at.directory}/policy.yaml --key ${key} --public-key ${path}.pem
      --verifier-key ${verifierKey} --out ${path}.trust.yaml`;
    await runLastmile(trust.split(/\s+/), release.program);
    const verify = ['verify', key, path, '--trust', `${path}.trust.yaml`, '--json'];
    const { log } = JSON.parse(await runLastmile(verify, release.program));
    uses[file] = `${log.leafIndex}@${log.origin}`;
  }
  return uses;
}

export async function leaveWaitingApprovals(release: Release, at: At): Promise<QuorumRecord['waiting']> {
  await using admin = await operator(at);
  await using ledger = await workload(at, 'ledger');
  const request = async (key: string) =>
    (await refusal(ledger.sign({ key, message: WAITING_MESSAGE }))).metadata;
  async function waitOf(key: string) {
    const { approval: id, waits_until: waitsUntil } = await request(key);
    if (id === undefined || waitsUntil === undefined) throw new Error(`no request for ${key} is waiting`);
    return { id, waitsUntil };
  }
  async function meetQuorum(key: string, voters: readonly string[]) {
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
    const { approval } = await request(key);
    for (const voter of voters) await approve(release, at, approval!, voter);
    return await waitOf(key);
  }

  const interrupted = await meetQuorum(WAITING_KEYS.restarted, ['carol']);
  // The announced end is rounded up to a second, so a quick restart would not move it.
  await sleep(Math.max(0, Date.parse(interrupted.waitsUntil) - LONG_WAIT_MS - Date.now()) + 1000);
  await release.lastmile(at, 'freeze approver carol --reason suspected --as operator');
  await request(WAITING_KEYS.restarted);
  await release.lastmile(at, 'unfreeze approver carol --reason cleared --as operator');
  const restarted = await waitOf(WAITING_KEYS.restarted);
  if (restarted.waitsUntil <= interrupted.waitsUntil) throw new Error('the freeze did not restart the wait');
  return {
    restarted,
    short: await meetQuorum(WAITING_KEYS.short, ['alice', 'bob']),
    long: await meetQuorum(WAITING_KEYS.long, ['carol']),
  };
}
