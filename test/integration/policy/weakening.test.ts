/** Tests changes that weaken two quorums, on a real broker without `governance`. Each test depends on the previous ones. */

import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { withOverrideProof } from '../../../broker/common/state-files/override-proof.ts';
import { hashOf } from '../../fakes/approvals/governance-fixture.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import {
  approve,
  type InstancePerson,
  lastmile,
  lastmileJson,
  makePerson,
  OPERATOR,
} from '../../fakes/instance/instance-people.ts';
import { type Receiver, startReceiver } from '../egress/receiver.ts';

const RELEASE = '    quorum: { approvals: 2, of: release, within: 1h }\n';
const PAYOUT = '    quorum: { approvals: 2, of: treasury, within: 2h, covers: rule, uses: 9 }\n';
const rule = (id: string) =>
  `  - id: ${id}\n    workloads: ["${PAYMENTS}"]\n    keys: [${id}]\n    operations: [sign]\n`;

let instance: RunningInstance;
let admin: ControlClient;
let chat: Receiver;
let people: Record<'alice' | 'bob' | 'carol' | 'proposer', InstancePerson>;
let guarded: string;
let open: string;

beforeAll(async () => {
  chat = await startReceiver();
  instance = await startInstance({
    prepare: async (directory) => {
      people = {
        alice: await makePerson(directory, 'alice'),
        bob: await makePerson(directory, 'bob'),
        carol: await makePerson(directory, 'carol'),
        proposer: await makePerson(directory, OPERATOR.id, OPERATOR.spiffeId),
      };
      const approvers = Object.values(people).map(({ block }) => block);
      await appendFile(
        join(directory, 'policy.yaml'),
        `\n${rule('release')}${RELEASE}${rule('payout')}${PAYOUT}approvers:\n${approvers.join('')}
groups: { release: [alice, bob, operator], treasury: [alice, carol] }\n`,
      );
      await writeFile(join(directory, 'secrets', 'chat'), 'what only broker and receiver know', {
        mode: 0o600,
      });
      await appendFile(
        join(directory, 'lastmile.yaml'),
        `\ncourier:\n  destinations:\n    - { name: chat, webhook: { url: "${chat.url}", secret: { file: secrets/chat } } }\n`,
      );
    },
  });
  admin = await operator(instance);
  guarded = await readFile(join(instance.directory, 'policy.yaml'), 'utf8');
  open = guarded.replace(RELEASE, '').replace(PAYOUT, '');
});
afterAll(async () => {
  admin?.close();
  await instance?.stop();
  await chat?.stop();
});

const propose = (text: string, more = {}) =>
  admin.admin('ProposePolicy', { content: Buffer.from(text), reason: 'CHG-1', ...more });
const activate = (text: string, override = '') =>
  admin.admin('ActivatePolicy', { policyHash: hashOf(text), reason: 'CHG-1', override });
const latest = async () => (await admin.admin('ListPolicies', { limit: 1 })).activations[0]!;
const NEEDS_VOTES = { reason: 'APPROVAL_REQUIRED' };

it('needs both quorums in one request, where a vote counts in each and the proposer has none', async () => {
  const { approval, weakened } = await propose(open);
  expect(weakened.map(({ rule }) => rule)).toEqual(['release', 'payout']);
  await chat.until((all) => all.some(({ notice }) => notice.data['approval'] === approval));
  expect(await approve(instance, people.proposer, approval)).toMatchObject({ code: 1 });
  for (const voter of [people.alice, people.bob, people.carol]) {
    await expect(activate(open)).rejects.toMatchObject({ ...NEEDS_VOTES, metadata: { approval } });
    expect(await approve(instance, voter, approval)).toMatchObject({ code: 0 });
  }
  await activate(open);
  const activation = await latest();
  expect(activation).toMatchObject({ by: OPERATOR.spiffeId, reason: 'CHG-1', isOverride: false });
  const shown = await lastmile(instance, ['audit', 'show', String(activation.leafIndex)]);
  expect(shown).toMatchObject({ code: 0, out: expect.stringContaining('approved by carol') });
});

it('needs new votes for the same change, and closes their request once it is outdated', async () => {
  await activate(guarded);
  await expect(activate(open)).rejects.toMatchObject(NEEDS_VOTES);
  const { approval } = await propose(open);
  guarded += '# changed\n';
  await propose(guarded);
  await activate(guarded);
  const shown = () => lastmileJson(instance, ['approvals', 'show', approval, '--as', 'alice']);
  await expect.poll(shown, { timeout: 30_000 }).toMatchObject({
    state: 'expired',
    reason: expect.stringContaining('outdated'),
  });
  await expect(activate(open)).rejects.toMatchObject({ metadata: { cause: 'proposal-outdated' } });
});

it('lets a proof of access to the host replace the votes once, and notifies of it', async () => {
  const { stateDirectory } = (await admin.admin('GetPolicy', {})).files!;
  const change = { before: hashOf(guarded), after: hashOf(open) };
  const denied = { reason: 'POLICY_DENIED' };
  expect(await propose(open, { forOverride: true })).toMatchObject({ approval: '' });
  await expect(activate(open)).rejects.toMatchObject(NEEDS_VOTES);
  await withOverrideProof(stateDirectory, { ...change, before: hashOf('') }, (secret) =>
    expect(activate(open, secret)).rejects.toMatchObject(denied),
  );
  await withOverrideProof(stateDirectory, change, async (secret) => {
    await expect(activate(open, 'another secret')).rejects.toMatchObject(denied);
    await activate(open, secret);
    expect(await latest()).toMatchObject({ isOverride: true, weakened: ['release', 'payout'] });
    await activate(guarded);
    await expect(activate(open, secret)).rejects.toMatchObject(denied);
  });
  await chat.until((all) => all.some(({ notice }) => notice.data['override'] === true));
  const pin = pinOf((await lastmile(instance, ['audit', 'verifier-key'])).out);
  expect(await lastmile(instance, ['audit', 'verify', pin])).toMatchObject({ code: 0 });
});
