import { expect, it } from 'vitest';
import { file, GROUPS, PEOPLE } from '../../test/fakes/approvals/quorum-policy.ts';
import { checkPolicy } from './check.ts';

const quorum = { approvals: 2, of: 'treasury', within: '1d' };
const REST = ['ActivateKeyVersion', 'ResumeKeyVersion', 'LowerMinDecryptVersion', 'DestroyKeyVersion'];

/** For each finding, the methods that it names. */
function unguarded(...rules) {
  const lifecycle = rules.map(([methods, keys, except], i) => ({
    id: `r${i}`,
    methods: methods.map((name) => `Admin.${name}`),
    keys,
    'except-methods': except?.map((name) => `Admin.${name}`),
    quorum,
  }));
  const { issues, warnings } = checkPolicy(file({ approvers: PEOPLE, groups: GROUPS, lifecycle }));
  expect(warnings).toEqual([]);
  return issues.map(({ message }) => message.match(/(?<=Admin\.)\w+/g));
}

it('refuses key lifecycle methods that need no approval although creating or rotating the key does', () => {
  expect(unguarded([['CreateKey', 'ImportKey'], ['a/**']])).toEqual([REST]);
  expect(unguarded([['RotateKey', ...REST]])).toEqual([
    ['CreateKey', 'ImportKey', 'PrepareKeyVersion', 'BindKeyVersion'],
  ]);
});

it('refuses a policy if creating a key needs approval but other key management methods do not need it for all the same keys', () => {
  expect(unguarded([['CreateKey'], ['a/**']], [REST, ['**']])).toEqual([]);
  expect(unguarded([['CreateKey'], ['a/**']], [REST, ['a/one']])).toEqual([REST]);
});

it('accepts a policy if a quorum covers key creation and every related method, or only key destruction', () => {
  expect(unguarded([['CreateKey', ...REST]])).toEqual([]);
  expect(unguarded([['DestroyKeyVersion']])).toEqual([]);
});

it('accepts the open methods that `except-methods` lists, and no guarded one', () => {
  expect(unguarded([['CreateKey'], ['a/**'], REST])).toEqual([]);
  expect(unguarded([['CreateKey'], ['a/**'], REST.slice(1)])).toEqual([['ActivateKeyVersion']]);
  expect(unguarded([['CreateKey'], ['a/**'], [...REST, 'ImportKey']])).toEqual([['ImportKey']]);
});
