import { afterEach, expect, it, vi } from 'vitest';
import { History } from '../../../audit/history/history.ts';
import * as opener from '../../investigation/query/open-history.ts';
import { type Frozen, followUp } from './freeze-follow-up.ts';

afterEach(() => vi.restoreAllMocks());

/** Freezes the credential `f` in a cluster whose first log cannot be read, and whose second has `entry`. */
async function follow(entry: object): Promise<Frozen> {
  const pages = [
    () => Promise.reject(new Error('down')),
    async (filter: object) => ({
      entries: 'credential' in filter ? [{ entry: { time: 'then', ...entry } }] : [],
    }),
  ];
  const history = new History(pages.map((page, i) => ({ origin: `log${i}`, log: { page } })));
  vi.spyOn(opener, 'withHistory').mockImplementation((_context, _flags, _command, use) =>
    use({ history } as never),
  );
  const admin = async (_: string, { credentialKey }: { credentialKey: string }) => ({
    credentialKeys: credentialKey === '' ? [] : [credentialKey],
    warnings: [],
  });
  const frozen = { kind: 'credential', subject: 'f', log: null, credentialKeys: [], warnings: [] };
  await followUp({} as never, { instance: '', timeout: 1, reason: 'r', json: true }, { admin } as never, [
    frozen,
  ]);
  return frozen;
}

it.each([{ credential: 'f' }, { attested: { evidence: [{ kind: 'x509-svid', digest: 'f' }] } }])(
  "freezes a key that only another broker's log has: %j",
  async (entry) => {
    expect(await follow({ ...entry, credentialKey: 'k' })).toMatchObject({
      credentialKeys: ['k'],
      warnings: [],
      match: { lastSeen: 'then', gaps: ['down'] },
    });
  },
);

it.each([
  { attested: { evidence: [{ kind: 'oidc', digest: 'f' }] } },
  { credential: 'f', attested: { evidence: [], onBehalfOf: { subject: 's' } } },
])('names the key behind a token or a delegation, and leaves it unfrozen: %j', async (entry) => {
  expect(await follow({ ...entry, credentialKey: 'k' })).toMatchObject({
    credentialKeys: [],
    warnings: [expect.stringContaining('with the key k')],
  });
});
