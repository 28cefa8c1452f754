import { describe, expect, test } from 'vitest';
import { bundleJson, jwtKey } from '../../../../../test/fakes/identity/bundles.ts';
import { createTestPki } from '../../../../../test/fakes/pki.ts';
import { MAX_BUNDLE_LENGTH, type Update } from '../protocol.ts';
import { AgentCache } from './agent-cache.ts';

const authorities = await Promise.all(
  [...'abc'].map(async (name) => ({
    name,
    pem: (await createTestPki({ trustDomain: 'one', subject: `CN=${name}` })).rootPem,
    jwk: { ...jwtKey(name), use: undefined },
  })),
);

describe.each(['x509', 'jwt'] as const)('cached %s trust bundles from the SPIFFE Workload API', (stream) => {
  const textOf = (names: string) => {
    const chosen = authorities.filter(({ name }) => names.includes(name));
    return stream === 'x509'
      ? chosen.map(({ pem }) => pem).join('')
      : bundleJson(chosen.map(({ jwk }) => jwk));
  };
  const namesIn = (cache: AgentCache, trustDomain: string) => {
    const { roots, jwtAuthorities } = cache.bundle(trustDomain)!;
    return [...roots.map(({ subject }) => subject.at(-1)), ...jwtAuthorities.map(({ kid }) => kid)].join('');
  };

  test.each([
    ['follows an authority rotation', ['a', 'ab', 'b'], 'b', 0],
    ['rejects a rollback to a retired authority', ['a', 'ab', 'b', 'a'], 'b', 1],
    ['rejects a rollback to the previous bundle', ['ab', 'b', 'ab'], 'b', 1],
    ['ignores a retired authority that returns alongside a new one', ['a', 'b', 'ac'], 'c', 1],
    ['applies a removal even if the update contains a retired authority', ['a', 'bc', 'ac'], 'c', 1],
    ['lets the newest authority be removed and restored', ['ab', 'a', 'ab'], 'ab', 0],
    ['empties the bundle of a trust domain that the agent drops', ['ab', ''], '', 0],
    ['restores the bundle when its trust domain returns', ['ab', '', 'ab'], 'ab', 0],
  ])('%s', (_name, steps, inForce, problems) => {
    let cache = new AgentCache(['one']);
    for (const step of steps) {
      cache = new AgentCache(['one'], cache);
      cache.take({ stream, bundles: [textOf(step)], problem: '' });
    }
    expect([namesIn(cache, 'one'), cache.problems.length]).toEqual([inForce, problems]);
  });

  test("keeps a trust domain's cached bundle if its update is malformed or truncated, and still updates other trust domains", () => {
    const cache = new AgentCache(['one', 'two', 'three']);
    cache.take({ stream, bundles: ['a', 'a', 'a'].map(textOf), problem: '' });
    cache.take({ stream, bundles: ['?', textOf('b').padEnd(MAX_BUNDLE_LENGTH), textOf('b')], problem: '' });
    expect(['one', 'two', 'three'].map((name) => namesIn(cache, name))).toEqual(['a', 'a', 'b']);
    expect(cache.problems).toHaveLength(2);
  });
});

test('reports a JWT key of an unsupported type as skipped until it is removed from the bundle', () => {
  const cache = new AgentCache(['one']);
  const skippedAfter = (stream, text) => {
    cache.take({ stream, bundles: [text], problem: '' });
    return cache.bundle('one').skippedKeys;
  };
  const [{ jwk, pem }] = authorities;
  const skipped = [expect.stringMatching(/^one: key .*new.* is skipped: `kty`/)];
  expect(skippedAfter('jwt', bundleJson([jwk, { kty: 'AKP', kid: 'new' }]))).toEqual(skipped);
  expect(skippedAfter('x509', pem)).toEqual(skipped);
  expect(skippedAfter('jwt', bundleJson([jwk]))).toEqual([]);
});

test.each([{ stream: 'other' }, { problem: 1 }, { bundles: [{}] }, { svid: {} }])(
  'the cache of Workload API SVIDs and trust bundles rejects an update with the malformed fields %j',
  (wrong) => {
    const update = { stream: 'x509', problem: '', ...wrong } as unknown as Update;
    expect(() => new AgentCache(['one']).take(update)).toThrow(TypeError);
  },
);
