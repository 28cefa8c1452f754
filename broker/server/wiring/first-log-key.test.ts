import { expect, it, onTestFinished, vi } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { stepText } from '../../common/alarms/remedy-text.ts';
import { Failure } from '../../common/errors/failure.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { FirstLogKey } from './first-log-key.ts';

const KEY = 'lastmile/log';

function broker({ config = {}, logged = '', label = 'Key #1', quorum = false } = {}) {
  const fixture = new KeyUseFixture();
  onTestFinished(() => fixture.close());
  for (const token of fixture.tokens)
    token.administration.list = async (cursor) =>
      cursor === ''
        ? { objects: [], cursor: 'more' }
        : { objects: [{ ckaId: 'ab', label } as never], cursor: '' };
  const first = new FirstLogKey({
    ...fixture,
    configuration: { current: { audit: { key: KEY, createKey: 'ES256' }, ...config } },
    policy: { current: { lifecycleQuorum: () => quorum } },
    audit: {
      origin: 'example.org/log',
      append: fixture.log.append.bind(fixture.log),
      reader: { query: async ({ operation = '' }) => (operation === logged ? [{}] : []) },
    },
    log: () => undefined,
  } as never);
  const ensure = () =>
    first
      .ensure()
      .then(() => [
        fixture.catalog.versions(KEY).length,
        first.obstacle && `${first.obstacle.why}; ${first.obstacle.remedy.map(stepText)}`,
      ]);
  return { fixture, ensure };
}
const refused = (why: string) => [0, expect.stringContaining(why)];

it('does not create the audit log key automatically unless configured to', async () => {
  expect(await broker({ config: { audit: { key: KEY } } }).ensure()).toEqual([0, undefined]);
});

it.each([
  ['cluster', { config: { cluster: { members: [{ origin: 'example.org/founder' }] } } }],
  ['restored', { logged: 'log.restore' }],
  ['restored', { logged: 'state.restore' }],
  ['approval', { quorum: true }],
  ['earlier', { label: 'lastmile/log#3~0a1b2c3d' }],
  ['earlier', { label: 'orders/jwt#1' }],
])(
  'explains ("%s") why it does not create the audit log\'s signing key automatically for a broker in the state %j',
  async (why, options) => {
    expect(await broker(options).ensure()).toEqual(refused(why));
  },
);

it('does not create a new audit log key if the state database has lost an earlier one', async () => {
  const { fixture, ensure } = broker();
  new KeyRows(fixture.store).putLostVersion(KEY, 1);
  expect(await ensure()).toEqual(refused('had one'));
});

it('creates the audit log key only once every token is ready, and does not replace it after it is destroyed', async () => {
  const { fixture, ensure } = broker();
  fixture.tokens[1]!.setState('down');
  expect(await ensure()).toEqual(refused('waits'));
  fixture.tokens[1]!.setState('ready');
  expect(await ensure()).toEqual([1, undefined]);
  await fixture.catalog.changeStates(fixture.catalog.versions(KEY), 'destroyed');
  for (const state of ['down', 'ready'] as const) {
    fixture.token.setState(state);
    expect(await ensure()).toEqual([1, undefined]);
  }
});

it('tries only once to create the audit log key on an HSM that cannot generate it, and suggests `keys import`', async () => {
  const { fixture, ensure } = broker();
  const create = vi
    .spyOn(fixture.administration, 'create')
    .mockRejectedValue(new Failure('OPERATION_UNSUPPORTED', 'no'));
  await ensure();
  expect(await ensure()).toEqual(refused(`keys import ${KEY} --purpose sign --algorithm ES256 --token one`));
  expect(create).toHaveBeenCalledOnce();
});

it('still creates the audit log key after an attempt that threw', async () => {
  const { fixture, ensure } = broker();
  vi.spyOn(fixture.catalog, 'versions').mockImplementationOnce(() => {
    throw new Error('unexpected');
  });
  await expect(ensure()).rejects.toThrow('unexpected');
  fixture.tokens[1]!.setState('down');
  expect(await ensure()).toEqual(refused('waits'));
  fixture.tokens[1]!.setState('ready');
  expect(await ensure()).toEqual([1, undefined]);
});
