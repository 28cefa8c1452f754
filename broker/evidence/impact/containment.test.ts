import { expect, it } from 'vitest';
import { containmentOf } from './containment.ts';

const FROZEN = { kind: 'workload', name: 'api', frozen: true };
const NONE = { count: 0 };
const CONTAINED = {
  search: { extent: 'complete' },
  suspects: [FROZEN],
  keys: [],
  logins: [],
  unenforced: [],
  certificates: NONE,
  sshCertificates: NONE,
  jwts: NONE,
  records: { forged: NONE },
};
const STOLEN = { key: 'a/b', version: 1, harm: 'issued', standing: 'withdrawn', operations: ['sign'] };

it('calls an incident contained only if the whole log was read', () => {
  expect(containmentOf(CONTAINED)).toEqual({ verdict: 'contained', containment: 'Contained at the broker.' });
  for (const extent of ['uncertain', 'incomplete'])
    expect(containmentOf({ ...CONTAINED, search: { extent } })).toEqual({
      verdict: 'unknown',
      containment: expect.stringContaining('does not show whether'),
    });
});

it.each([
  ['an unfrozen workload', { suspects: [{ ...FROZEN, frozen: false }] }, 'Not contained: workload api'],
  ['a suspect CA', { suspects: [{ kind: 'ca', name: 'root' }] }, 'does not show whether'],
  ['a withdrawn signing key', { keys: [STOLEN] }, 'other systems may still accept'],
  ['a valid certificate', { certificates: { count: 1 } }, 'other systems may still accept'],
  ['a valid SSH certificate', { sshCertificates: { count: 1 } }, 'other systems may still accept'],
  ['a forged record', { records: { forged: { count: 1 } } }, 'other systems may still accept'],
  ['a valid JWT', { jwts: { count: 1 } }, 'other systems may still accept'],
])('warns of %s', (_what, difference, message) => {
  expect(containmentOf({ ...CONTAINED, ...difference }).containment).toContain(message);
});
