/** Tests a hotfix during a change freeze, with no approver at hand, on a real broker. */

import { appendFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { type Receiver, startReceiver } from '../egress/receiver.ts';

let instance: RunningInstance;
let chat: Receiver;
const type = (line: string) =>
  typeIn(instance.directory, line.split(' '), '', { LASTMILE_INSTANCE: instance.directory });
const sign = (key: string, flags = '') =>
  type(`sign ${key} fix --algorithm ES256 --as payments --json ${flags}`.trim());
const errorOf = async (key: string, flags = '') => JSON.parse((await sign(key, flags)).err).error;
const URGENTLY = '--emergency --reason outage --ticket INC-1';

async function prepare(directory: string) {
  const { block } = await makePerson(directory, 'lead');
  const signs = `workloads: ["${PAYMENTS}"], operations: [sign]`;
  await endPolicyWith(
    directory,
    `  - { id: release, ${signs}, keys: ["r/**"], quorum: { approvals: 1, of: leads, within: 1h } }
  - { id: hotfix, ${signs}, keys: [r/app], emergency: true }
  - { id: rare, ${signs}, keys: [r/held/app], emergency: true, limits: [{ max: 1, per: life, by: key }] }
  - { id: hold, ${signs}, keys: ["r/held/*"], effect: deny, not-after: "2999-01-01T00:00:00Z", except-emergency: true }
groups: { leads: [lead] }
approvers:
${block}`,
  );
  await writeFile(join(directory, 'fix'), 'a hotfix');
  await writeFile(join(directory, 'secrets', 'chat'), 'what only broker and receiver know', { mode: 0o600 });
  const destination = `{ name: chat, webhook: { url: "${chat.url}", secret: { file: secrets/chat } } }`;
  await appendFile(join(directory, 'lastmile.yaml'), `\ncourier: { destinations: [${destination}] }\n`);
}

beforeAll(async () => {
  chat = await startReceiver();
  instance = await startInstance({ prepare });
  for (const key of ['r/app', 'r/held/app'])
    await type(`keys create ${key} --purpose sign --algorithm ES256`);
});
afterAll(async () => {
  await instance?.stop();
  await chat?.stop();
});

it('names the time window alike for a key that exists and one that does not', async () => {
  const { reason, message, advice, metadata } = await errorOf('r/held/app');
  expect([reason, metadata.window]).toEqual(['POLICY_DENIED', 'closed']);
  expect(message).toContain('rule hold: it denies this during a time window (until 2999');
  expect(advice).not.toContain('security team');
  expect(await errorOf('r/held/absent')).toMatchObject({ reason, message, advice });
});

it('tells a caller that gives no reason to add one', async () => {
  for (const key of ['r/app', 'r/held/app']) {
    expect((await errorOf(key, '--emergency')).message).toContain('`reason`');
  }
});

it('signs without approvers, notifies, reports and replays', async () => {
  for (const key of ['r/app', 'r/app', 'r/held/app', 'r/held/app']) {
    const requestId = Buffer.from(key.padEnd(16)).toString('hex');
    expect(await sign(key, `${URGENTLY} --request-id ${requestId}`)).toMatchObject({ code: 0 });
  }
  expect((await errorOf('r/held/app', URGENTLY)).reason).toBe('RATE_LIMITED');

  await chat.until((all) => all.length >= 2);
  const notices = chat.received
    .map(({ notice }) => notice)
    .sort((a, b) => a.data.leafIndex - b.data.leafIndex);
  expect(notices).toMatchObject(
    ['hotfix', 'rare'].map((rule) => ({ type: 'emergency.used', data: { rule, requester: PAYMENTS } })),
  );
  expect(JSON.stringify(notices)).not.toContain('outage');

  const report = JSON.parse((await type('audit report --as auditor --json')).out);
  expect(report.emergencyUses).toMatchObject(
    ['hotfix', 'rare'].map((rule) => ({ rule, approval: '', reason: 'outage', ticket: 'INC-1', count: 1 })),
  );

  const described = `--workload ${PAYMENTS} --key r/held/app --operation sign --algorithm ES256 ${URGENTLY}`;
  for (const request of [
    `--entry ${notices[1].data.leafIndex}`,
    described,
    `${described} --policy policy.yaml`,
  ]) {
    const { out, err } = await type(`policy explain ${request} --json`);
    expect(out + err).toContain('an emergency rule overrides it');
  }
});

it.each(['key r/app', 'rule hotfix', `workload ${PAYMENTS}`])(
  'does not override `freeze %s`',
  async (what) => {
    expect(await sign('r/app', URGENTLY)).toMatchObject({ code: 0 });
    expect(await type(`freeze ${what} --reason incident`)).toMatchObject({ code: 0 });
    expect(await sign('r/app', URGENTLY)).toMatchObject({ code: 1 });
    await type(`unfreeze ${what} --reason over`);
  },
);
