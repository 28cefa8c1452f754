import { expect, it } from 'vitest';
import { file, GROUPS, PEOPLE } from '../../test/fakes/quorum-policy.ts';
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

it('warns about the methods that a rule for key creation leaves unguarded', () => {
  expect(unguarded([['CreateKey', 'ImportKey'], ['a/**']])).toEqual([REST]);
  expect(unguarded([['RotateKey', ...REST]])).toEqual([
    ['CreateKey', 'ImportKey', 'PrepareKeyVersion', 'BindKeyVersion'],
  ]);
});

it('counts another rule only if it covers all of the keys', () => {
  expect(unguarded([['CreateKey'], ['a/**']], [REST, ['**']])).toEqual([]);
  expect(unguarded([['CreateKey'], ['a/**']], [REST, ['a/one']])).toEqual([REST]);
});

it('does not warn about a complete rule, or about one that guards no new key material', () => {
  expect(unguarded([['CreateKey', ...REST]])).toEqual([]);
  expect(unguarded([['DestroyKeyVersion']])).toEqual([]);
});
