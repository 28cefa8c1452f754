import { afterAll, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';

const shell = await CommandLine.start();
afterAll(() => shell.stop());

it('`certificates list` says how to get the next page, and counts the rest only from the first', async () => {
  shell.answers('ListCertificates', { certificates: [{ serial: '01' }], total: 3, continueBefore: 7 });
  const advice = 'for the next page, add --before 7';
  expect((await shell.run(['certificates', 'list'])).out).toContain(
    `1 of 3\nnot included: older certificates (2); ${advice}\n`,
  );
  const { out } = await shell.run(['certificates', 'list', '--before', '9', '--json']);
  expect(JSON.parse(out).omissions).toEqual([{ what: 'older certificates', advice }]);
});

it('`certificates revoke` counts the rows that its text cuts, and its JSON cuts none', async () => {
  shell.answers('RevokeCertificates', { certificates: Array(53).fill({ serial: '01' }), revoked: 53 });
  const revoke = ['certificates', 'revoke', '--issuer', 'a/ca', '--reason', 'leaked', '--yes'];
  expect((await shell.run(revoke)).out).toContain('not included: more certificates (3); --json lists all');
  const outcome = JSON.parse((await shell.run([...revoke, '--json'])).out);
  expect(Object.keys(outcome)).toEqual(['certificates', 'revoked', 'unknown', 'crls', 'withoutCrl']);
  expect(outcome.certificates).toHaveLength(53);
});

const CRL = { key: 'a/ca', version: 1, number: 2, isServed: true };

it.each([
  ['a served CRL', { crls: [CRL] }, 0, /^1 revoked\n/],
  ['no CRL', { withoutCrl: 1 }, 5, /^1 revoked, but verifiers keep accepting 1/],
  ['an unserved CRL', { crls: [{ ...CRL, isServed: false }] }, 5, /^1 revoked, but verifiers cannot learn/],
  ['an unsigned CRL', { crls: [{ ...CRL, problem: 'frozen' }] }, 5, /^1 revoked, but verifiers cannot learn/],
])(
  '`certificates revoke` says first whether verifiers learn of it, with %s',
  async (_, answer, code, first) => {
    shell.answers('RevokeCertificates', { certificates: [{ serial: '01' }], revoked: 1, ...answer });
    const revoke = ['certificates', 'revoke', '--serial', '01', '--reason', 'leaked'];
    expect(await shell.run(revoke)).toMatchObject({ code, out: expect.stringMatching(first) });
    expect((await shell.run([...revoke, '--json'])).code).toBe(code);
    expect((await shell.run([...revoke, '--dry-run'])).code).toBe(0);
  },
);

it('an empty `certificates list --json` has its list', async () => {
  shell.answers('ListCertificates', {});
  expect(JSON.parse((await shell.run(['certificates', 'list', '--json'])).out)).toEqual({ certificates: [] });
});
