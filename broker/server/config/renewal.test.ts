import { expect, it } from 'vitest';
import { parseConfig } from './config.ts';
import { authenticationSettings, checkGovernedSettings } from './governed-settings.ts';

const idOf = (path: string) => `spiffe://example.org/${path}`;

function parse(renewal: object, audit = {}) {
  const document = {
    version: 1,
    profile: 'development',
    trust_domain: 'example.org',
    administrators: [idOf('root')],
    listen: { workloads: '127.0.0.1:0', control: '127.0.0.1:0' },
    trust_bundle: 'bundle',
    people_ca: { file: 'people', prefix: idOf('sso') },
    broker: { certificate: 'certificate', key: 'key' },
    policy: 'policy',
    state: 'state',
    audit: { directory: 'audit', origin: 'origin', ...audit },
    tokens: [{ name: 'a', module: '/module', label: 'a', pin: { file: 'pin' } }],
    renewal,
  };
  return parseConfig(Buffer.from(JSON.stringify(document)), { file: '/etc/lastmile.yaml' });
}

it.each([
  [{ workloads: [idOf('*')] }, 'one workload’s SPIFFE ID'],
  [{ workloads: ['spiffe://other.example/app'] }, 'in the trust domain'],
  [{ workloads: [idOf('root')] }, 'is an administrator'],
  [{ workloads: [idOf('sso/anna')] }, 'people_ca.prefix'],
  [{ lifetime: '1h' }, 'must be shorter'],
  [{ move_to: 'a'.repeat(64) }, 'needs both'],
])('rejects %j', (renewal, message) => {
  expect(() => parse(renewal)).toThrow(message);
});

it("accepts the renewal CA's name for the log key, and then refuses to turn renewal on", () => {
  const audit = { key: 'lastmile/renewal-ca' };
  expect(parse({}, audit).audit.key).toBe(audit.key);
  expect(() => parse({ workloads: [idOf('a')] }, audit)).toThrow('signs the audit log');
});

it('under governance, needs a restart to add a workload but not to remove one', () => {
  const one = parse({ workloads: [idOf('b')] });
  const two = parse({ workloads: [idOf('a'), idOf('b')] });
  expect(checkGovernedSettings(authenticationSettings(one), two)).toEqual([
    expect.stringContaining('restart'),
  ]);
  expect(checkGovernedSettings(authenticationSettings(two), one)).toEqual([]);
});
