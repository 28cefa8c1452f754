import { expect, it } from 'vitest';
import { LastmileError } from '../../client/transport/errors.ts';
import type { CliContext } from './context.ts';
import { askMembers, type MemberAnswer } from './members.ts';

const failure = (reason: LastmileError['reason']) =>
  new LastmileError(reason, 'no', { code: 'UNAVAILABLE', performed: 'no' });

/** Each member announces its origin as its address. */
const member = (origin: string, ...otherOrigins: string[]): MemberAnswer => ({
  origin,
  otherOrigins,
  otherAddresses: otherOrigins.map((other) => ({ origin: other, address: other })),
});

/** Only `members` respond. The address `untrusted` has another server. */
async function find(listed: string[], members: MemberAnswer[], required: string[] = []) {
  const warnings: string[] = [];
  const context = { warn: (text: string) => void warnings.push(text) } as CliContext;
  const ask = async (address: string) =>
    members.find(({ origin }) => origin === address) ??
    Promise.reject(failure(address === 'untrusted' ? 'BROKER_UNTRUSTED' : 'BROKER_UNREACHABLE'));
  const { attempts, absent } = await askMembers(context, listed, ask, required);
  const addresses = (wanted: string) =>
    attempts.filter(({ status }) => status === wanted).map(({ address }) => address);
  return {
    read: addresses('fulfilled'),
    failed: addresses('rejected'),
    absent: absent.map(({ origin }) => origin),
    warnings,
  };
}

const PAIR = [member('a', 'b'), member('b', 'a')];

it('finds a member that only another unlisted member knows', async () => {
  const members = [member('a', 'b'), member('b', 'a', 'c'), member('c', 'a', 'b')];
  expect(await find(['a'], members)).toEqual({ read: ['a', 'b', 'c'], failed: [], absent: [], warnings: [] });
});

it("only warns about a replaced member's address", async () => {
  expect(await find(['old', 'a'], PAIR)).toEqual({
    read: ['a', 'b'],
    failed: [],
    absent: [],
    warnings: [expect.stringContaining('not at old')],
  });
});

it('keeps the failure of an address while a member is absent, and tries each address once', async () => {
  expect(await find(['old', 'a', 'b'], [member('a', 'b')])).toMatchObject({
    failed: ['old', 'b'],
    absent: ['b'],
  });
});

it('reports a member that announces no address as absent', async () => {
  expect(await find(['a'], [{ origin: 'a', otherOrigins: ['b'] }, member('b', 'a')])).toMatchObject({
    absent: ['b'],
  });
});

it.each([
  ['beside standalone brokers', 'old', [member('a')], []],
  ['that is required', 'old', PAIR, ['old']],
  ['with an untrusted server', 'untrusted', PAIR, []],
])('keeps the failure of an address %s', async (_what, address, members, required) => {
  expect(await find(['a', address], members, required)).toMatchObject({ failed: [address], warnings: [] });
});
