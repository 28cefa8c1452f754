import { expect, it } from 'vitest';
import { fipsSettings } from './fips.ts';

it.each([
  [[], { OPENSSL_CONF: '/a.cnf' }],
  [[], { OPENSSL_CONF: '/b.cnf', NODE_OPTIONS: '--enable-fips --openssl-config=/a.cnf' }],
  [['--openssl-config', '/a.cnf'], { NODE_OPTIONS: '--openssl-config=/b.cnf' }],
])('children are forced into FIPS mode with the configuration that Node read: %j %j', (execArgv, env) => {
  const flags = ['--force-fips', '--openssl-config=/a.cnf'];
  expect(fipsSettings({ execArgv, env }, true)).toEqual({ flags, env: {} });
});

it('children inherit nothing outside FIPS mode', () => {
  const parent = { execArgv: [], env: { OPENSSL_CONF: '/a.cnf', OPENSSL_MODULES: '/modules' } };
  expect(fipsSettings(parent, false)).toEqual({ flags: [], env: {} });
  expect(fipsSettings(parent, true).env).toEqual({ OPENSSL_MODULES: '/modules' });
});
