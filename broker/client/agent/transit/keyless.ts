/** Implements the Transit paths that name no key. */

import { createHash } from 'node:crypto';
import { isShown } from '../core/key-lookup.ts';
import { Refusal } from './parameters.ts';
import type { Route } from './routes.ts';

const FORMATS = ['hex', 'base64'] as const;

export function keylessRoute(url: string, aliases: ReadonlyMap<string, string>): Route | undefined {
  if (/^\/v1\/transit\/keys\/?(\?list=(true|True|1))?$/.test(url)) return listKeys(aliases);
  const [, name, argument] = /^\/v1\/transit\/(random|hash)(?:\/([\w-]+))?$/.exec(url) ?? [];
  return name === undefined ? undefined : (name === 'hash' ? hash : random)(argument);
}

const listKeys = (aliases: ReadonlyMap<string, string>): Route => ({
  methods: ['LIST', 'GET'],
  parameters: [],
  async run({ client, options: { signal } }) {
    const usable = await client.listKeys(signal ? { signal } : {});
    const keys = new Set(usable.filter(isShown).map(({ key }) => key));
    const names = new Set([...keys, ...aliases.keys()]);
    return { keys: [...names].filter((name) => keys.has(aliases.get(name) ?? name)).sort() };
  },
});

const random = (inPath: string | undefined): Route => ({
  methods: ['POST', 'PUT'],
  parameters: ['bytes', 'format'],
  async run({ client, options, parameters }) {
    const format = parameters.choice('format', FORMATS) ?? 'base64';
    const length = inPath ?? parameters.text('bytes') ?? '32';
    if (!/^\d{1,9}$/.test(length)) throw new Refusal('`bytes` must be a number from 1 to 1024');
    const drawn = await client.generateRandom(Number(length), options);
    return { random_bytes: Buffer.from(drawn.random).toString(format) };
  },
});

const hash = (inPath: string | undefined): Route => ({
  methods: ['POST', 'PUT'],
  parameters: ['input', 'algorithm', 'format'],
  async run({ parameters }) {
    const name = inPath ?? parameters.text('algorithm') ?? 'sha2-256';
    if (!/^sha[23]-(224|256|384|512)$/.test(name))
      throw new Refusal('`algorithm` must be a SHA-2 or SHA-3 hash, such as sha2-256');
    const sum = createHash(name.replace('sha2-', 'sha')).update(parameters.bytes('input'));
    return { sum: sum.digest(parameters.choice('format', FORMATS) ?? 'hex') };
  },
});
