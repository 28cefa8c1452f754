/**
 * Names the keys of a key pool, such as `dns/keys/pool-es256-000001`. The name alone makes a key a pool key, so it is
 * one from its creation, on every broker and after any restore, and no rule can hand out an ordinary key.
 */

const POOL_KEY = /^(.+)\/pool-(es256k?|es384|es512|ed25519|rsa(?:2048|3072|4096))-(\d{6})$/;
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
  if (/^[RP]S(256|384|512)$/.test(algorithm)) {
    return [2048, 3072, 4096].includes(rsaBits) ? `rsa${rsaBits}` : undefined;
  }
  if (rsaBits !== 0) return undefined;
  return /^(ES256K?|ES384|ES512|Ed25519)$/.test(algorithm) ? algorithm.toLowerCase() : undefined;
}
