import { expect, test } from 'vitest';
import { isPartialList } from '../../../policy/names/partial-list.ts';
import {
  configWith,
  gitlab,
  openIssuers,
  outcome,
  people,
} from '../../../test/fakes/identity/issuers-fixture.ts';

const SETTINGS = {
  require: { groups: ['ops'] },
  record: ['groups', 'email'],
  record_items: { groups: ['ops'] },
};
const MANY = Array.from({ length: 199 }, (_, i) => `group-${i}`.padEnd(36, '.'));

const { appraiser } = await openIssuers({ people: SETTINGS });
const shown = (claims: object) => people.showTo(appraiser, people.mint(claims));
const refusal = (appraisal: Promise<unknown>) => appraisal.then(expect.unreachable, (error) => error);

test('records a list whole if it fits, and otherwise only the named items', async () => {
  const few = await shown({ groups: ['dev', 'ops'] });
  expect(few.evidence.claims['groups']).toBe('["dev","ops"]');
  const { groups } = (await shown({ groups: [...MANY, 'ops'] })).evidence.claims;
  expect([isPartialList(groups), JSON.parse(groups)[0]]).toEqual([true, 'ops']);
});

test.each([
  [{}, 'is missing from the JWT: the issuer people requires it'],
  [{ _claim_names: { groups: 'src1' } }, 'group overage'],
  [{ hasgroups: true }, 'group overage'],
  [{ groups: ['ops'], email: 'x'.repeat(2304) }, 'in `record_items` of the issuer people'],
])('gives the reason for refusing a JWT (case %#)', async (claims, why) => {
  expect(await outcome(shown(claims))).toContain(why);
});

test('names a refused person in short printable text, from recorded claims only', async () => {
  const hostile = await refusal(shown({ sub: 's'.repeat(255), email: `\u001b[2J${'e'.repeat(300)}` }));
  expect(hostile.metadata).toEqual({
    issuer: 'people',
    sub: 's'.repeat(255),
    user: `?[2J${'e'.repeat(252)}`,
  });
  const unrecorded = await refusal(shown({ sub: 'u1', email: undefined, name: 'Alice' }));
  expect(unrecorded.metadata).toEqual({ issuer: 'people', sub: 'u1' });
});

test("omits the holder's name from the refusal of a public issuer's JWT", async () => {
  const { reason, metadata } = await refusal(
    gitlab.showTo(appraiser, gitlab.mint({ project_id: undefined })),
  );
  expect([reason, metadata?.sub]).toEqual(['EVIDENCE_INVALID', undefined]);
});

test.each([
  [{ claims: { groups: 'x'.repeat(2304) } }, 'more than 2304 bytes'],
  [
    { signer: undefined, reason: 'EVIDENCE_INVALID', message: 'x', holder: { issuer: 'a', sub: '\u001b' } },
    'malformed',
  ],
])("does not rely on the verifier's limits (case %#)", async (lie, expected) => {
  const own = await openIssuers({ people: SETTINGS }, (answer) => ({ ...answer, ...lie }));
  await expect(people.showTo(own.appraiser, people.mint({ groups: ['ops'] }))).rejects.toThrow(expected);
});

test('refuses `record_items` for a claim that is not recorded', () => {
  expect(() => configWith({ people: { ...SETTINGS, record: ['email'] } })).toThrow('add it to `record`');
});
