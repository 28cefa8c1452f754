import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { RotatingFixture } from '../../../../test/fakes/key-use/rotating-fixture.ts';
import { commandsOf, expectAlarm, expectRemedy } from '../../../../test/fakes/monitoring/alarms.ts';
import { guardingOnlyYaml } from '../../../../test/fakes/policy/lifecycle-methods.ts';
import { AuditError } from '../../../audit/entry/entry.ts';
import { warningsOf } from '../../../common/alarms/alarm.ts';
import type { StartRotationPlanResponse__Output as Started } from '../../../proto/gen/lastmile/v1/StartRotationPlanResponse.ts';
import { PlanRows } from '../../../state/tables/plan-rows.ts';
import { RestoreRows } from '../../../state/tables/restore-rows.ts';

const KEYS = ['app/a', 'app/b', 'app/c'];
const OLD = 'born-on:firmware<7.8.4';
const MINUTE = 60_000;
const reason = 'advisory';

let broker: RotatingFixture;
beforeEach(async () => {
  broker = new RotatingFixture();
  broker.firmwareIs('7.7', '7.7');
  for (const key of KEYS) await broker.keys.create(key, 'ES256');
  await broker.start();
});
afterEach(() => broker.close());

const settings = (selectors: string, more: object) => ({
  selectors: selectors.split(' '),
  overlapSeconds: 0,
  keepSeconds: 0,
  ...more,
});
const evaluate = async (selectors: string, more: object = {}) =>
  (await broker.admin<Started>('PlanRotations', { settings: settings(selectors, more) })).forecast!;
async function start(selectors: string, more: object = {}): Promise<Started> {
  const started = await broker.admin<Started>('StartRotationPlan', {
    settings: settings(selectors, more),
    reason,
  });
  await broker.pass(0);
  return started;
}
const inUse = () => KEYS.map((key) => broker.inUse(key));
const states = (plan: string) => broker.rotating.plans.progress(plan).keys.map(({ state }) => state);
const saying = (state: string, why: string, ...versions: string[]) => ({
  state,
  why: expect.stringContaining(why),
  versions,
});

describe('key selectors for bulk rotation', () => {
  it('leaves out a secp256k1 key, which may be a wallet', async () => {
    await broker.keys.create('app/wallet', 'ES256K');
    expect((await evaluate('token=two')).groups.at(-1)).toMatchObject(
      saying('left-out', "wallet's address", 'app/wallet@1'),
    );
    await start('token=two');
    await broker.pass(MINUTE);
    expect([inUse(), broker.inUse('app/wallet')]).toEqual([[2, 2, 2], 1]);
  });

  it('lists a key as unknown to `used-on:` if another log may have its uses', async () => {
    broker.used('app/b');
    const last = vi.spyOn(RestoreRows.prototype, 'last').mockReturnValue({ at: '2031-01-01T00:00:00Z' });
    await broker.start();
    last.mockRestore();
    expect((await evaluate('used-on:firmware<7.8.4')).groups).toMatchObject([
      { versions: ['app/b@1'] },
      saying('left-out', 'cannot tell', 'app/a@1', 'app/c@1'),
    ]);
    expect((await evaluate('used-on:serial=other')).groups).toEqual([]);
  });

  it('lists a suspended version for `used-on:` if it was adopted, because no log has its earlier uses', async () => {
    const { catalog } = broker.keys;
    Object.assign(catalog.find('app/a', 1), { state: 'suspended', provenance: 'adopted' });
    Object.assign(catalog.find('app/b', 1), { state: 'suspended' });
    expect((await evaluate('used-on:firmware<7.8.4')).groups).toMatchObject([
      saying('left-out', 'suspended', 'app/a@1'),
    ]);
  });

  it('selects keys by name, algorithm, age, token, or the HSM on which they were created or used', async () => {
    broker.used('app/b');
    await broker.pass(10 * MINUTE);
    broker.firmwareIs('7.9', '7.7');
    await broker.keys.create('new/one', 'ES384', { tokens: ['one'] });
    await broker.keys.create('new/both', 'ES256');
    broker.used('app/c');
    const [one, two] = broker.keys.tokens.map(({ info }) => info.serial);
    for (const [selectors, selected] of Object.entries({
      'app/a new/*': 'app/a new/both new/one',
      'algorithm=ES384': 'new/one',
      'new/* token=two': 'new/both',
      'age>5m': 'app/a app/b app/c',
      'made-before=2030-01-07T11:00:00Z': '',
      [OLD]: 'app/a app/b app/c new/both',
      'used-on:firmware<7.8.4': 'app/b',
      'used-on:firmware=7.9': 'app/c',
      [`used-on:serial=${one}`]: 'app/b app/c',
      [`used-on:serial=${two}`]: '',
      [`new/* born-on:module=sha256:${'1'.repeat(64)}`]: 'new/both',
    }))
      expect((await evaluate(selectors)).order.toSorted().join(' ').replaceAll('@1', ''), selectors).toBe(
        selected,
      );
  });

  it.each([
    'token=three',
    'algorithm=ES257',
    'age>old',
    'age<1d',
    'born-on:firmware7.8',
    'used-on:module=abc',
    'firmware<7',
    'made-before=2031-01-01T00:00:00Z',
    'a//b',
    '',
  ])('rejects a mistyped selector instead of matching nothing: %s', async (text) => {
    await expect(evaluate(text)).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining(text),
    });
  });

  it('skips a key if it is unknown whether the selected HSM firmware generated it, unless --with-unknown is given', async () => {
    const near = 'app/a born-on:firmware<7.7.4';
    expect(await evaluate(near)).toMatchObject({
      order: [],
      groups: [saying('left-out', 'cannot tell whether it is affected', 'app/a@1')],
    });
    await start(near, { withUnknown: true });
    expect([inUse(), (await evaluate(near, { withUnknown: true })).order]).toEqual([[2, 1, 1], []]);
  });

  it('explains why a matching key version will not be rotated, for example because it is suspended or already has a successor', async () => {
    await broker.admin('PrepareKeyVersion', { key: 'app/a', reason });
    await broker.admin('SuspendKeyVersion', { key: 'app/b', version: 1, reason });
    broker.firmwareIs('7.9', '7.9');
    await broker.admin('RotateKey', { key: 'app/c', overlapSeconds: 0, reason });
    expect((await evaluate(OLD)).groups).toMatchObject([
      saying('left-out', 'affected too', 'app/a@1'),
      saying('left-out', 'suspended', 'app/b@1'),
      saying('left-out', 'still active', 'app/c@1'),
    ]);
  });
});

describe('the dry-run forecast of a bulk rotation', () => {
  it('lists keys that can rotate unattended first, then those that must wait for workloads, then those that need an operator', async () => {
    await broker.keys.create('app/d', 'ES256');
    broker.used('app/d');
    broker.used('app/a', { inputs: { pinned: 1 } });
    broker.keys.consumers.looked('spiffe://example.org/bank', {}, 'app/b', 1);
    expect(await evaluate('**')).toMatchObject({
      order: ['app/d@1', 'app/c@1', 'app/b@1', 'app/a@1'],
      groups: [
        saying('by-itself', '', 'app/d@1', 'app/c@1'),
        saying('waits', 'spiffe://example.org/bank', 'app/b@1'),
        saying('needs-person', 'names this version', 'app/a@1'),
      ],
      outages: [{ token: 'one', capacityLeftPercent: 50, stranded: 0 }, { token: 'two' }],
    });
    expect(broker.rotating.rotations.list()).toEqual([]);
  });

  it('estimates durations from measured key generation times', async () => {
    expect(await evaluate('app/*')).toMatchObject({ unmeasured: 3, makingMillis: 0 });
    const held = broker.keys.token.hold('generate-replicated');
    const made = broker.admin('CreateKey', { key: 'other', algorithms: ['ES256'] });
    await held.reached;
    await broker.pass(10_000);
    held.release();
    await made;
    for (const [atMost, seconds] of [
      [0, 90],
      [1, 210],
      [2, 140],
    ] as const) {
      const { makingMillis, unmeasured, endsAt } = await evaluate('app/*', { overlapSeconds: 60, atMost });
      expect(
        [makingMillis, Date.parse(endsAt) - Date.now(), unmeasured].map(
          (ms) => Math.ceil(ms / 1000 - 0.1) + 0,
        ),
      ).toEqual([30, seconds, 0]);
    }
  });
});

describe('a bulk rotation plan', () => {
  it("rotates keys created on old firmware only after every token's firmware has been updated", async () => {
    const { plan } = await start(OLD);
    broker.firmwareIs('7.9', '7.7');
    await broker.pass(MINUTE);
    expect(broker.states('app/a')).toEqual(['active']);
    expect(warningsOf(broker.rotating.plans.alarms())).toEqual([
      expect.stringContaining('3 of 3 keys: token two to be updated'),
    ]);
    await expectRemedy(
      'rotation-token-affected',
      () => broker.rotating.plans.alarms(),
      async () => {
        broker.firmwareIs('7.9', '7.9');
        await broker.pass(MINUTE);
      },
    );
    expect(states(plan)).toEqual(['replaced', 'replaced', 'replaced']);
    expect([warningsOf(broker.rotating.plans.alarms()), (await evaluate(OLD)).groups]).toEqual([[], []]);
    await expect(start(OLD)).rejects.toMatchObject({ reason: 'CONFLICT' });
  });

  it('does not rotate its keys early when one token returns from a firmware update and the other still has the affected firmware', async () => {
    await start(OLD);
    broker.firmwareIs('7.9', '7.7');
    expect(await broker.admin('GetReadmission', { token: 'one' })).toMatchObject({ toReplace: [] });
    await broker.admin('ReplenishKey', { key: 'app/a', reason });
    expect(broker.states('app/a')).toEqual(['active']);
  });

  it('needs --again to repeat a plan that selects keys by name, but not one that selects them by age', async () => {
    const { plan } = await start('app/*');
    await expect(start('app/*')).rejects.toMatchObject({
      reason: 'CONFLICT',
      message: expect.stringContaining(plan),
    });
    await start('app/*', { again: true });
    for (let year = 0; year < 2; year++) {
      await broker.pass(2 * MINUTE);
      await start('age>1m');
    }
    expect(inUse()).toEqual([5, 5, 5]);
  });

  it('limits concurrent rotations even after a restart, not counting those that wait for clients to fetch the new key version', async () => {
    const { plan } = await start('app/*', { atMost: 1, overlapSeconds: 60 });
    broker.keys.consumers.looked('spiffe://example.org/bank', {}, 'app/a', 1);
    await broker.start();
    await broker.pass(MINUTE / 2);
    expect(states(plan)).toEqual(['under-way', 'queued', 'queued']);
    await broker.pass(MINUTE / 2);
    expect(states(plan)).toEqual(['waits', 'under-way', 'queued']);
    await broker.pass(MINUTE);
    expect(states(plan)).toEqual(['waits', 'replaced', 'under-way']);
  });

  it('blocks other plans and rotations of its keys, but lets a compromised version be replaced immediately', async () => {
    const { plan } = await start(`app/a app/b ${OLD}`);
    const conflict = { reason: 'CONFLICT', message: expect.stringContaining(plan) };
    await expect(broker.admin('RotateKey', { key: 'app/a', reason })).rejects.toMatchObject(conflict);
    await expect(start('app/a')).rejects.toMatchObject(conflict);
    expect((await start('app/*')).forecast?.order).toEqual(['app/c@1']);
    await broker.admin('PauseRotationPlan', { plan, reason });
    await broker.admin('CompromiseKeyVersion', { key: 'app/b', version: 1, reason });
    expect([inUse(), states(plan)]).toEqual([
      [1, 2, 2],
      // The emergency replacement could not wait for fixed firmware.
      ['waits', 'not-replaced'],
    ]);
  });

  it('stays paused across a restart, and leaves remaining keys unrotated on cancellation', async () => {
    const { plan } = await start('app/*', { atMost: 1, overlapSeconds: 60 });
    await broker.admin('PauseRotation', { key: 'app/b', reason });
    await broker.admin('PauseRotationPlan', { plan, reason });
    await broker.pass(2 * MINUTE);
    await broker.start();
    await broker.pass(MINUTE);
    expect([inUse(), broker.states('app/c')]).toEqual([[1, 1, 1], ['active']]);
    await broker.admin('ResumeRotationPlan', { plan, reason });
    await broker.pass(0);
    expect(states(plan)).toEqual(['replaced', 'waits', 'under-way']);
    expect(await broker.admin('CancelRotationPlan', { plan, reason })).toMatchObject({
      plan: { replaced: 1, open: 0 },
    });
    await broker.pass(5 * MINUTE);
    expect(inUse()).toEqual([2, 1, 1]);
    expect((await evaluate('app/*')).order).toEqual(['app/b@1', 'app/c@1']);
    await expect(broker.admin('CancelRotationPlan', { plan: '', reason })).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });

  it('stays paused until it is resumed, even if the pause could not be written to the database', async () => {
    const { plan } = await start('app/*', { atMost: 1, overlapSeconds: 60 });
    vi.spyOn(PlanRows.prototype, 'pause').mockImplementationOnce(() => {
      throw new Error('disk full');
    });
    await expect(broker.admin('PauseRotationPlan', { plan, reason })).rejects.toMatchObject({
      metadata: { durable: 'no' },
    });
    await broker.pass(2 * MINUTE);
    expect(inUse()).toEqual([1, 1, 1]);
    await broker.admin('ResumeRotationPlan', { plan, reason });
    await broker.pass(0);
    expect(inUse()[0]).toBe(2);
  });

  it("gives each waiting key its own cause's alarm", async () => {
    await start(OLD);
    await broker.admin('PrepareKeyVersion', { key: 'app/b', reason });
    await broker.pass(MINUTE);
    const alarms = broker.rotating.plans.alarms();
    expect(commandsOf(await expectAlarm('rotation-version-unsuitable', alarms))[0]).toContain('app/b@2');
    expect(alarms.map(({ about }) => about)).toEqual([['app/a', 'app/c'], ['app/b']]);
    expect(warningsOf(alarms)).toEqual([
      expect.stringContaining('2 of 3 keys'),
      expect.stringContaining('1 of 3 keys'),
    ]);
  });

  it('raises an alarm while it cannot start any key', async () => {
    const release = vi.spyOn(broker.rotating.rotations, 'release').mockRejectedValue(new Error('disk full'));
    await start('app/*');
    await expectRemedy(
      'rotation-plans-failing',
      () => broker.rotating.plans.alarms(),
      async () => {
        release.mockRestore();
        await broker.pass(MINUTE);
      },
    );
  });

  it('warns once, as soon as the deadline cannot be met', async () => {
    const { plan } = await start(OLD, { overlapSeconds: 300, deadline: '2030-01-07T12:10:00Z' });
    await broker.pass(4 * MINUTE);
    expect(broker.notices).toEqual([]);
    await broker.pass(2 * MINUTE);
    expect(broker.notices).toMatchObject([{ type: 'rotation.late', plan }]);
    expect(warningsOf(broker.rotating.plans.alarms())[0]).toContain('misses its deadline');
    await expectAlarm('rotation-plan-late', broker.rotating.plans.alarms());
  });

  it.each(
    ['Prepare', 'Activate', 'Deactivate'].flatMap((step) => [
      [step, 'unknown'],
      [step, 'yes'],
    ]),
  )(
    'completes once disk space returns, after a full disk blocked the audit entry for %sKeyVersion (performed: %s)',
    async (step, stage) => {
      let isFull = false;
      broker.keys.log.rejection = ({ operation, performed }) => {
        isFull ||= operation === `Admin.${step}KeyVersion` && performed === stage;
        return isFull ? new AuditError('AUDIT_UNAVAILABLE', 'the disk is full') : undefined;
      };
      await start('app/*');
      await broker.pass(MINUTE);
      expect(warningsOf(broker.rotating.plans.alarms()).join()).toContain('the disk is full');
      broker.keys.log.rejection = () => undefined;
      await broker.pass(MINUTE);
      for (const key of KEYS) expect(broker.states(key)).toEqual(['deactivated', 'active']);
    },
  );

  it.each(['RotateKey', 'ActivateKeyVersion'])(
    'requests one approval for all keys if the policy requires approval for %s, and refuses it for other keys or settings',
    async (method) => {
      broker.policyIs(`
approvers:
  - id: anna
    spiffeId: none
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }]
groups: { security: [anna] }
lifecycle: [{ id: guarded, ${guardingOnlyYaml([`Admin.${method}`])}, keys: [app/b, app/c, more], quorum: { approvals: 1, of: security, within: 1d } }]
`);
      await broker.keys.create('more', 'ES256');
      expect(await start('app/*')).toMatchObject({
        notBegun: 2,
        forecast: { groups: [{}, saying('left-out', 'approval a-1', 'app/b@1', 'app/c@1')] },
      });
      expect([inUse(), broker.people.asked.length]).toEqual([[2, 1, 1], 1]);
      broker.people.approve(broker.people.asked[0]);
      await expect(start('app/b app/c more')).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
      await expect(start('app/*', { noWait: true })).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
      await start('app/*');
      expect([inUse(), broker.inUse('more')]).toEqual([[2, 2, 2], 1]);
    },
  );
});

describe('changes to a key outside its plan', () => {
  const key = 'app/a';
  const shown = async (plan: string) =>
    (await broker.admin<{ plans: { groups: object[] }[] }>('ListRotationPlans', { plan })).plans[0]!.groups;
  async function updateTokens(): Promise<void> {
    broker.firmwareIs('7.9', '7.9');
    await broker.pass(MINUTE);
  }
  async function exchangeTwo(): Promise<void> {
    broker.keys.tokens[1]!.initialiseAgain('spare');
    await broker.admin('ReadmitToken', { token: 'two', accept: 'spare/1.0/unknown', reason });
    await broker.keys.keys.settled();
  }

  it('a dry run that selects keys by HSM firmware reports a matching version that is not active yet as excluded', async () => {
    await updateTokens();
    await broker.admin('RotateKey', { key, reason });
    expect((await evaluate('born-on:firmware=7.9')).groups).toMatchObject([
      saying('left-out', 'not in use yet', 'app/a@2'),
    ]);
  });

  it.each([
    ['affected too', OLD, {}],
    ['not for ES384', 'algorithm=ES256', { algorithm: 'ES384', verifiersChecked: 'asked' }],
  ])(
    "a bulk rotation does not replace a key with a manually prepared version that fails the rotation's requirements: %s",
    async (why, selector, more) => {
      const { plan } = await broker.admin<Started>('StartRotationPlan', {
        settings: settings(`${key} ${selector}`, more),
        reason,
      });
      await broker.admin('PrepareKeyVersion', { key, reason });
      await updateTokens();
      expect(await shown(plan)).toMatchObject([saying('waits', why, 'app/a@1')]);
      await broker.admin('CompromiseKeyVersion', { key, version: 1, reason });
      await broker.start();
      expect(await shown(plan)).toMatchObject([saying('not-replaced', why, 'app/a@1')]);
      await start(`${key} ${selector}`, { ...more, again: true });
      expect([broker.inUse(key), states(plan)]).toEqual([3, ['replaced']]);
    },
  );

  it.each(['Suspend', 'Deactivate'])(
    'gives no new active version to a key that an operator took out of use (%s) while it waited for rotation',
    async (verb) => {
      await start(OLD);
      await broker.admin(`${verb}KeyVersion`, { key, version: 1, reason });
      await updateTokens();
      expect(inUse()).toEqual([undefined, 2, 2]);
    },
  );

  it("postpones a key's rotation while one of its tokens is frozen, and completes it once the freeze is lifted", async () => {
    const { freezes } = broker.keys;
    await freezes.put({ kind: 'token', subject: 'two', reason, by: 'alice', since: '' });
    expect(await shown((await start(key)).plan)).toMatchObject([saying('waits', 'frozen', 'app/a@1')]);
    await freezes.lift(freezes.get('token', 'two')!);
    await broker.pass(MINUTE);
    expect(broker.inUse(key)).toBe(2);
  });

  it('if a replacement HSM has the firmware that the rotation is meant to leave, the rotation waits until that HSM is updated', async () => {
    await updateTokens();
    await start(`${key} ${OLD}`, { overlapSeconds: 30 });
    await exchangeTwo();
    broker.firmwareIs('7.9', '7.7');
    await broker.admin('ReplenishKey', { key, reason });
    await broker.pass(MINUTE);
    expect(broker.states(key)).toEqual(['active', 'deactivated']);
    await updateTokens();
    await broker.pass(MINUTE);
    expect(broker.inUse(key)).toBe(3);
  });

  it.each(['queued', 'made on the lost device', 'made on the new device'])(
    'activates the next version immediately for a key whose only HSM was lost, if that version was %s',
    async (when) => {
      await broker.keys.create('sole', 'ES256', { tokens: ['two'] });
      await start(`sole ${OLD}`, { overlapSeconds: 86_400 });
      if (when === 'made on the lost device') await updateTokens();
      await exchangeTwo();
      if (when === 'made on the new device') await updateTokens();
      expect(await broker.admin('GetReadmission', { token: 'two' })).toMatchObject({
        toReplace: expect.arrayContaining(['sole']),
      });
      await broker.admin('ReplenishKey', { key: 'sole', reason });
      expect(broker.inUse('sole')).toBeGreaterThan(1);
    },
  );
});

it('does not compute a plan’s progress again for each key that it starts', async () => {
  for (let i = 0; i < 9; i++) await broker.keys.create(`app/${i}`, 'ES256');
  const progress = vi.spyOn(broker.rotating.plans, 'progress');
  await start('app/*');
  expect(broker.keys.catalog.namesWithin('app').map((key) => broker.inUse(key))).toEqual(Array(12).fill(2));
  expect(progress.mock.calls.length).toBeLessThan(8);
});
