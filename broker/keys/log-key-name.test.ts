/** Tests a log key that has the renewal CA's name, which `audit.key` allows. */

import { describe, expect, it } from 'vitest';
import { isLogKeyName, RENEWAL_CA_KEY } from '../../policy/names/key-name.ts';
import type { KeyCatalog } from './key-catalog.ts';
import { checkNewKey, refuseRenewalCaImport, requireRotatable } from './new-key-request.ts';
import { planRotation } from './rotation/plan-rotation.ts';

const version = { name: RENEWAL_CA_KEY, version: 1, state: 'active', algorithms: ['ES256'], objects: [] };
const catalogWith = (logKey: string, versions: object[]) =>
  ({ logKey, versions: () => versions }) as unknown as KeyCatalog;

function create(logKey: string) {
  const options = { key: RENEWAL_CA_KEY, purpose: 'sign', algorithms: ['Ed25519'], verify: '' };
  return checkNewKey({ catalog: catalogWith(logKey, []), logKey }, options as never, 0);
}

describe(`with audit.key: ${RENEWAL_CA_KEY}`, () => {
  const catalog = catalogWith(RENEWAL_CA_KEY, [version]);

  it('the key can be Ed25519, or imported', () => {
    expect(create(RENEWAL_CA_KEY).algorithms).toEqual(['Ed25519']);
    expect(() => refuseRenewalCaImport(RENEWAL_CA_KEY, RENEWAL_CA_KEY)).not.toThrow();
  });

  it('the key has the log key’s lifecycle', () => {
    expect(isLogKeyName(RENEWAL_CA_KEY, RENEWAL_CA_KEY)).toBe(true);
    expect(() => requireRotatable(catalog, RENEWAL_CA_KEY)).toThrow('no such workload key');
    const options = { catalog, terms: () => undefined } as never;
    expect(() => planRotation({ key: RENEWAL_CA_KEY } as never, 0, options)).toThrow('audit rotate-key');
  });
});

it('with another log key, the name is the renewal CA’s', () => {
  expect(() => create('lastmile/log')).toThrow('must be an ES256 key');
  expect(() => refuseRenewalCaImport(RENEWAL_CA_KEY, 'lastmile/log')).toThrow('cannot be imported');
  expect(requireRotatable(catalogWith('lastmile/log', [version]), RENEWAL_CA_KEY)).toBe(version);
});
