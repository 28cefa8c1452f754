import { expect, it } from 'vitest';
import { file, GROUPS, PEOPLE } from '../../test/fakes/approvals/quorum-policy.ts';
import { checkPolicy } from './check.ts';

const quorum = { approvals: 2, of: 'treasury', within: '1d' };
const REST = ['ActivateKeyVersion', 'ResumeKeyVersion', 'LowerMinDecryptVersion', 'DestroyKeyVersion'];

/** For each warning, the methods that it names. */
function unguarded(...rules) {
  const lifecycle = rules.map(([methods, keys], i) => ({
    id: `r${i}`,
    methods: methods.map((name) => `Admin.${name}`),
    keys,
    quorum,
  }));
  const { issues, warnings } = checkPolicy(file({ approvers: PEOPLE, groups: GROUPS, lifecycle }));
  expect(issues).toEqual([]);
  return warnings.map(({ message }) => message.match(/(?<=Admin\.)\w+/g));
}

it('warns about key lifecycle methods that need no approval although creating or rotating the key does', () => {
  expect(unguarded([['CreateKey', 'ImportKey'], ['a/**']])).toEqual([REST]);
  expect(unguarded([['RotateKey', ...REST]])).toEqual([
    ['CreateKey', 'ImportKey', 'PrepareKeyVersion', 'BindKeyVersion'],
  ]);
});

it('warns if creating a key needs approval but other key management methods do not need it for all the same keys', () => {
  expect(unguarded([['CreateKey'], ['a/**']], [REST, ['**']])).toEqual([]);
  expect(unguarded([['CreateKey'], ['a/**']], [REST, ['a/one']])).toEqual([REST]);
});

it('gives no approval-bypass warning if a quorum covers key creation and every related method, or only key destruction', () => {
  expect(unguarded([['CreateKey', ...REST]])).toEqual([]);
  expect(unguarded([['DestroyKeyVersion']])).toEqual([]);
});
