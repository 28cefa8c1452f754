import { describe, expect, it } from 'vitest';
import {
  ANNA,
  file,
  GROUPS,
  load,
  PEOPLE,
  person,
  refusals,
  warnings,
} from '../../test/fakes/approvals/quorum-policy.ts';
import { guardingOnly } from '../../test/fakes/policy/lifecycle-methods.ts';
import { compilePolicy } from '../decide/compile.ts';
import { otherGains } from '../diff/other-gains.ts';
import { readPolicyText } from './policy-text.ts';

/** Tests the approvals required for policy changes and key lifecycle operations. */

describe('governance', () => {
  const GOVERNANCE = { approvals: 2, of: 'treasury', within: '1d' };
  const governed = (governance: object, parts: object = {}): Uint8Array =>
    file({ approvers: PEOPLE, groups: GROUPS, governance, ...parts });

  it('parses the optional governance section', () => {
    const policy = compilePolicy(governed(GOVERNANCE), { hash: 'h' });
    expect(policy.governance).toEqual({
      approvals: 2,
      groups: ['treasury'],
      withinMs: 86_400_000,
      methods: ['sshsig', 'jws', 'webauthn'],
    });
    expect(compilePolicy(file({}), { hash: 'h' }).governance).toBeUndefined();
  });
  it.each<[string, object, string]>([
    ['zero approvals', { ...GOVERNANCE, approvals: 0 }, '`governance.approvals` is too small'],
    ['a missing approval count', { of: 'treasury', within: '1d' }, '`governance.approvals` is missing'],
    [
      'more approvals than approvers',
      { ...GOVERNANCE, approvals: 4 },
      'but there are only 3 distinct approvers in treasury',
    ],
    ['`emergency`', { ...GOVERNANCE, emergency: true }, 'unknown field `emergency`'],
    ['`blind`', { ...GOVERNANCE, blind: true }, 'unknown field `blind`'],
    ['`uses`', { ...GOVERNANCE, uses: 2 }, 'unknown field `uses`'],
  ])('rejects a policy whose `governance` section is invalid: %s', (_, governance, message) => {
    expect(refusals(governed(governance))).toContain(message);
  });
  it('rejects a quorum for policy changes that the sole administrator could reach only by approving their own proposal', () => {
    const alice = 'spiffe://example.org/human/alice';
    const approvers = [person('anna', ANNA, { spiffeId: alice }), PEOPLE[1]];
    const parts = { approvers, groups: { treasury: ['anna', 'ben'] } };
    expect(refusals(governed(GOVERNANCE, parts), { administrators: [alice] })).toContain(
      'cannot get 2 approvals',
    );
    expect(refusals(governed({ ...GOVERNANCE, approvals: 1 }, parts), { administrators: [alice] })).toBe('');
  });
  it('reads an active policy without its administrators, although no member of a role can meet its quorums', () => {
    const alice = 'spiffe://example.org/human/alice';
    const policy = governed(GOVERNANCE, {
      approvers: [person('anna', ANNA, { spiffeId: alice }), PEOPLE[1]],
      groups: { treasury: ['anna', 'ben'] },
      roles: [{ id: 'operators', members: [alice], allow: { methods: ['Admin.*'] } }],
      lifecycle: [{ id: 'removal', methods: ['Admin.DestroyKeyVersion'], quorum: GOVERNANCE }],
    });
    expect(refusals(policy, { administrators: ['spiffe://example.org/human/root'] })).toBe('');
    expect(refusals(policy, { isInForce: true })).toBe('');
    expect(refusals(policy, { isInForce: true, administrators: [alice] })).toContain('cannot get 2');
    expect(refusals(policy)).toContain('cannot get 2');
  });

  const RECOVERY = {
    any: [
      { approvals: 2, of: 'daily' },
      { approvals: 1, of: 'recovery' },
    ],
    within: '1h',
  };
  it.each([
    ['governance', { governance: GOVERNANCE }],
    ['governance', { governance: RECOVERY }],
    ['l', { lifecycle: [{ id: 'l', methods: ['Admin.DestroyKeyVersion'], quorum: GOVERNANCE }] }],
    ['l', { lifecycle: [{ id: 'l', methods: ['Admin.DestroyKeyVersion'], quorum: RECOVERY }] }],
  ])('refuses a voter of `%s` who states neither a SPIFFE ID nor that they have none', (rule, section) => {
    const withAnna = (more: object) =>
      file({
        approvers: [person('anna', ANNA, more), ...PEOPLE.slice(1)],
        groups: { ...GROUPS, daily: ['ben', 'cleo'], recovery: ['anna'] },
        ...section,
      });
    const id = 'spiffe://example.org/anna';
    for (const more of [{}, { alsoRequestsAs: [id] }]) {
      expect(refusals(withAnna(more))).toContain(
        `\`anna\` could approve their own requests under \`${rule}\`: add their \`spiffeId\`, or \`spiffeId: none\``,
      );
    }
    expect(refusals(withAnna({}), { isInForce: true })).toBe('');
    for (const more of [{ spiffeId: id }, { spiffeId: 'none' }])
      expect(warnings(withAnna(more), { peoplePrefix: 'spiffe://example.org/sso' })).toEqual([]);
    expect(load(withAnna({ spiffeId: 'none' })).approvers[0]?.spiffeId).toBeUndefined();
    const before = readPolicyText(withAnna({}), { isInForce: true });
    expect(otherGains(before, readPolicyText(withAnna({ spiffeId: 'none' }))).found).toEqual([]);
  });

  it('refuses a lifecycle method whose every caller would need their own vote', () => {
    const root = 'spiffe://example.org/root';
    const callingOnly = (methods: string[]) =>
      file({
        approvers: [person('anna', ANNA, { spiffeId: root }), PEOPLE[1]],
        groups: { treasury: ['anna', 'ben'] },
        roles: [{ id: 'r', members: ['spiffe://example.org/operator'], allow: { methods } }],
        lifecycle: [
          { id: 'l', methods: ['Admin.ActivateKeyVersion', 'Admin.DestroyKeyVersion'], quorum: GOVERNANCE },
        ],
      });
    const options = { administrators: [root] };
    expect(refusals(callingOnly(['Admin.DestroyKeyVersion']), options)).toContain(
      'everyone who may call Admin.ActivateKeyVersion',
    );
    expect(refusals(callingOnly(['Admin.DestroyKeyVersion', 'Admin.ActivateKeyVersion']), options)).toBe('');
  });
});

describe('lifecycle', () => {
  const quorum = { approvals: 2, of: 'treasury', within: '1d' };
  const managed = (...lifecycle: object[]): Uint8Array =>
    file({ approvers: PEOPLE, groups: GROUPS, lifecycle });
  const ALL = { id: 'makes-keys', ...guardingOnly('Admin.CreateKey', 'Admin.ImportKey'), quorum };

  it('finds the approval quorum that applies to a key administration method and key name', () => {
    const policy = compilePolicy(
      managed(
        { id: 'payments', ...guardingOnly('Admin.CreateKey'), keys: ['payments/**'], quorum },
        { id: 'imports', ...guardingOnly('Admin.ImportKey'), quorum: { ...quorum, approvals: 1 } },
      ),
      { hash: 'h' },
    );
    const ask = (method: string, key: string): string | undefined =>
      policy.lifecycleQuorum(method, key)?.rule;
    expect(ask('Admin.CreateKey', 'payments/jwt')).toBe('payments');
    expect(ask('Admin.CreateKey', 'other')).toBeUndefined();
    expect(ask('Admin.ImportKey', 'other')).toBe('imports');
    expect(ask('Admin.ImportKey', 'lastmile/log')).toBe('imports');
    expect(ask('Admin.Freeze', 'payments/jwt')).toBeUndefined();
    // An invalid key name does not bypass the quorum.
    expect(ask('Admin.CreateKey', 'payments//jwt')).toBe('payments');
    expect(policy.lifecycleQuorum('Admin.ImportKey', 'k')?.quorum).toMatchObject({
      approvals: 1,
      uses: 1,
      blind: false,
      covers: 'act',
      emergency: false,
    });
  });
  it.each<[string, object[], string]>([
    ['zero approvals', [{ ...ALL, quorum: { ...quorum, approvals: 0 } }], 'quorum.approvals` is too small'],
    [
      'an unsupported method',
      [{ ...ALL, methods: ['Admin.Freeze'] }],
      '`lifecycle[0].methods[0]` is `Admin.Freeze`',
    ],
    [
      'two rules for the same method and key',
      [ALL, { ...ALL, id: 'more', keys: ['a/*'] }],
      'can match the same method and key',
    ],
    [
      'a duplicate id',
      [ALL, { ...ALL, ...guardingOnly('Admin.CreateKey') }],
      'is already used by lifecycle[0]',
    ],
    [
      'a rule without a quorum',
      [{ id: 'a', ...guardingOnly('Admin.CreateKey') }],
      '`lifecycle[0].quorum` is missing',
    ],
  ])('rejects a policy whose key lifecycle rules are invalid: %s', (_, lifecycle, message) =>
    expect(refusals(managed(...lifecycle))).toContain(message),
  );
});
