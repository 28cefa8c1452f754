import { expect, it } from 'vitest';
import { WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import { commandsOf, expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { FakeToken } from '../../../test/fakes/tokens/fake-token.ts';
import { failure, find, openToken, serve } from '../../../test/fakes/tokens/token-supervisor-fixture.ts';
import { needsPerson } from '../../common/alarms/alarm.ts';
import { notHardwareAlarms, sharedLabelAlarms, tokenStateAlarms } from './token-state.ts';

const alarms = ({ token }) => tokenStateAlarms(token, []);

function expectConditionalUnblock({ summary, remedy }): void {
  const command = "lastmile tokens unblock one --reason '…'";
  expect(remedy.at(-1)).toEqual({ command, when: expect.any(String) });
  expect(summary).not.toContain('unblock');
}

it('never tells a script to spend another attempt on a rejected PIN', async () => {
  const supervised = openToken();
  await find(supervised);
  supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'rejected' });
  expectConditionalUnblock(await expectAlarm('token-login-blocked', alarms(supervised)));
});

it('leaves the end of a quarantine to a person', async () => {
  const supervised = await serve(openToken());
  supervised.token.quarantine('a wrong signature');
  expectConditionalUnblock(await expectAlarm('token-quarantined', alarms(supervised)));
});

it('names the setting that a token without a serial needs', async () => {
  const supervised = openToken();
  await find(supervised, { serial: '' });
  const { remedy } = await expectAlarm('token-login-withheld', alarms(supervised));
  expect(remedy[0].setting).toBe('tokens[one].identity');
});

it('names an unrecognised device in the command that readmits it', async () => {
  const supervised = openToken({ ledger: (await serve(openToken())).ledger });
  await find(supervised, { serial: 'cafe0002' });
  const found = await expectAlarm('token-unrecognised', alarms(supervised));
  expect(commandsOf(found)[0].join(' ')).toContain('tokens readmit one --accept cafe0002/');
  expect(found.remedy[0].when).toBeDefined();
});

it('has one alarm for a token that starts or is down, which ends when the device answers', async () => {
  const starting = openToken();
  await expectRemedy(
    'token-down',
    () => alarms(starting),
    () => serve(starting),
  );
  starting.worker.say(WorkerFrame.Gone, 0, failure('TOKEN_UNREACHABLE'));
  expect((await expectAlarm('token-down', alarms(starting))).summary).toBe('token one is down: because');
});

it('says where to get a missing sealed PIN', async () => {
  const pin = { kind: 'file', path: '/nonexistent/pin', sealed: '/nonexistent/pin.sealed' };
  const { remedy } = await expectAlarm('token-sealed', alarms(openToken({ config: { pin } })));
  expect(remedy[0].note).toContain('backup');
});

it('needs a person for a degraded token, but not for a drained one', async () => {
  const token = new FakeToken('one');
  token.setState('degraded');
  expect(needsPerson(await expectAlarm('token-degraded', alarms({ token })))).toBe(true);
  token.setState('draining');
  expect(needsPerson(await expectAlarm('token-drained', alarms({ token })))).toBe(false);
});

it('advises selecting a token by its own serial if another has its label', async () => {
  const { token } = await serve(openToken(), { namesakes: ['beef'] });
  const { remedy } = await expectAlarm('token-label-shared', sharedLabelAlarms(token));
  expect(remedy[0].note).toContain('cafe0001');
});

it('has one record for each token that is not hardware', async () => {
  const custodies = Object.entries({ a: 'software', b: 'unknown', c: 'hardware', d: 'software' });
  const found = notHardwareAlarms(custodies.map(([name, custody]) => ({ name, info: { custody } })));
  await expectAlarm('token-not-hardware', found);
  expect(found.map(({ about }) => about)).toEqual([['a'], ['d'], ['b']]);
  expect(found.map(({ summary }) => summary)).toEqual([
    'software token: a',
    'software token: d',
    'cannot determine whether the keys are in hardware: b',
  ]);
});

it('needs a person once a drain has left keys short of a replica for 30 minutes', async () => {
  const token = new FakeToken('one');
  token.setState('draining');
  const after = (minutes) => tokenStateAlarms(token, ['k#1'], Date.now() - minutes * 60_000);
  expect(after(29).map(needsPerson)).toEqual([false]);
  const found = await expectAlarm('token-drained-long', after(31));
  expect([needsPerson(found), found.summary]).toEqual([true, after(29)[0].summary]);
});
