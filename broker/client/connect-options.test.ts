import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { withProfile } from './connect-options.ts';

const instance = mkdtempSync(join(tmpdir(), 'profile-'));
mkdirSync(join(instance, 'client'));
afterAll(() => rmSync(instance, { recursive: true }));

const BROKER = { target: 'a:1', brokerId: 'spiffe://example.org/broker' };
const FILES = { ...BROKER, certificate: 'web.pem', key: 'web.key', trustBundle: '/ca.pem' };
const SVID = {
  certificateFile: join(instance, 'web.pem'),
  keyFile: join(instance, 'web.key'),
  trustBundleFile: '/ca.pem',
};

function optionsOf(profile, options = {}) {
  writeFileSync(join(instance, 'client/web.json'), JSON.stringify(profile));
  return withProfile({ profile: 'web', env: { LASTMILE_INSTANCE: instance }, ...options });
}

it('reads the profile in LASTMILE_INSTANCE, with paths relative to the instance', () => {
  const notes = {
    control: 'a:2',
    brokerDnsName: 'b',
    spiffeId: 'spiffe://example.org/web',
    maintained: 'yes',
  };
  expect(optionsOf({ ...FILES, ...notes, proof: 'always', statements: ['s.json'] })).toMatchObject({
    ...BROKER,
    svid: SVID,
    proof: 'always',
    statements: [join(instance, 's.json')],
  });
  expect(optionsOf(FILES, { instance, env: { LASTMILE_INSTANCE: '/nowhere' } }).svid).toEqual(SVID);
});

it('takes a profile in code, with the checks of a file', () => {
  expect(withProfile({ profile: FILES, instance })).toMatchObject({ ...BROKER, svid: SVID });
  expect(withProfile({ profile: FILES }).svid.keyFile).toBe(join(process.cwd(), 'web.key'));
  expect(() => withProfile({ profile: { ...FILES, timeout: '9s' } })).toThrow(
    'timeout: the SDK does not know',
  );
  expect(() => withProfile({ profile: null })).toThrow('`profile` must be a mapping');
});

it('reads the Workload API, evidence and a subject', () => {
  expect(optionsOf({ ...BROKER, workloadApi: true, spiffeId: 'id' }).svid).toEqual({
    workloadApi: true,
    spiffeId: 'id',
  });
  const source = { from: 'file', path: 'jwt' };
  const resolved = { from: 'file', path: join(instance, 'jwt') };
  expect(
    optionsOf({ ...BROKER, trustBundle: '/ca.pem', evidence: source, onBehalfOf: source }),
  ).toMatchObject({
    selfSigned: { trustBundleFile: '/ca.pem' },
    svid: undefined,
    evidence: [resolved],
    onBehalfOf: resolved,
  });
});

it('lets options override the profile, unless they are undefined', () => {
  const selfSigned = { trustBundleFile: 'other.pem' };
  const options = { target: 'b:2', brokerId: undefined, proof: undefined, selfSigned };
  expect(optionsOf({ ...FILES, proof: 'always' }, options)).toMatchObject({
    target: 'b:2',
    brokerId: BROKER.brokerId,
    proof: 'always',
    selfSigned,
    svid: undefined,
  });
});

it.each([
  [{ login: {} }, {}, 'web.json: login: '],
  [{ timeout: '9s' }, {}, 'web.json: timeout: the SDK does not know'],
  [{ on_behalf_of: {} }, {}, 'write `onBehalfOf`'],
  [{ onBehalfOf: null }, {}, 'onBehalfOf: must be an object'],
  [{ onBehalfOf: { from: 'tpm' } }, {}, 'onBehalfOf.from: must be one of'],
  [{ evidence: [] }, {}, 'give 1 to 4 sources'],
  [{ evidence: { from: 'tpm', tcit: 'x' } }, {}, 'has no field `tcit`'],
  [{ evidence: { from: 'command', kind: 'snp', command: ['a'], audience: 'x' } }, {}, 'no field `audience`'],
  [{ evidence: { from: 'command', kind: 'snp', command: [] } }, {}, 'evidence.0.command.0: is missing'],
  [{ statements: 's.json' }, {}, 'statements: must be a list'],
  [{ key: '' }, {}, 'key: is empty'],
  [{ target: undefined }, {}, 'target: is missing'],
  [{}, { profile: '../web' }, 'not a valid profile name'],
  [{}, { profile: 'other' }, 'other.json: ENOENT; profiles of this instance: web'],
  [{}, { instance: join(instance, 'absent') }, 'select its directory with `instance`'],
])('refuses a profile with %j and the options %j', (fields, options, text) => {
  expect(() => optionsOf({ ...FILES, ...fields }, options)).toThrow(
    expect.objectContaining({ reason: 'REQUEST_INVALID', message: expect.stringContaining(text) }),
  );
});
