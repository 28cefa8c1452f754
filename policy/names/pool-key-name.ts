/**
 * Names the keys of a key pool, such as `dns/keys/pool-es256-000001`. The name alone makes a key a pool key, so it is
 * one from its creation, on every broker and after any restore, and no rule can hand out an ordinary key.
 */

import type { SignatureAlgorithm } from '../../broker/base/algorithms.ts';

/** The type in a pool key's name, which for RSA is followed by the size. Undefined if no pool holds such keys. */
const TYPES: ReadonlyMap<string, string | undefined> = new Map(
  Object.entries({
    ES256: 'es256',
    ES384: 'es384',
    ES512: 'es512',
    Ed25519: 'ed25519',
    RS256: 'rsa',
    RS384: 'rsa',
    RS512: 'rsa',
    PS256: 'rsa',
    PS384: 'rsa',
    PS512: 'rsa',
    'ML-DSA-44': undefined,
    'ML-DSA-65': undefined,
    'ML-DSA-87': undefined,
    ES256K: 'es256k',
  } satisfies Record<SignatureAlgorithm, string | undefined>),
);
const RSA_BITS = [2048, 3072, 4096];
const NAMED_TYPES = [...new Set(TYPES.values())].flatMap((type) =>
  type === 'rsa' ? RSA_BITS.map((bits) => `rsa${bits}`) : (type ?? []),
);
const POOL_KEY = new RegExp(`^(.+)/pool-(${NAMED_TYPES.join('|')})-(\\d{6})$`);
const DIGITS = 6;

interface PoolKeyName {
  readonly pool: string;
  /** An algorithm in lower case, or `rsa` and a size. */
  readonly type: string;
  readonly number: number;
}

export function parsePoolKeyName(name: string): PoolKeyName | undefined {
  if (!name.includes('/pool-')) return undefined;
  const [, pool, type, number] = POOL_KEY.exec(name) ?? [];
  if (pool === undefined || type === undefined) return undefined;
  return { pool, type, number: Number(number) };
}

export function isPoolKeyName(name: string): boolean {
  return parsePoolKeyName(name) !== undefined;
}

export function poolKeyName({ pool, type, number }: PoolKeyName): string {
  return `${pool}/pool-${type}-${String(number).padStart(DIGITS, '0')}`;
}

export const POOL_KEY_TYPES =
  'a pool holds keys for ES256, ES384, ES512, ES256K or Ed25519, or RSA signing keys of 2048, 3072 or 4096 bits';

/** Returns undefined unless it is one of `POOL_KEY_TYPES`. `algorithm` is canonical. `rsaBits` is 0 except for RSA. */
export function poolKeyType(algorithm: string, rsaBits: number): string | undefined {
  const type = TYPES.get(algorithm);
  if (type === 'rsa') return RSA_BITS.includes(rsaBits) ? `rsa${rsaBits}` : undefined;
  return rsaBits === 0 ? type : undefined;
}
