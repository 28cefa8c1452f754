/** Makes brokers parse the simulator's policy without a thread, whose start would take a third of a short run. */

import { registerHooks } from 'node:module';

const READER = new URL('../../../broker/server/policy/reader.ts', import.meta.url).href;
const THRESHOLD = /(?<=^const MAX_INLINE_BYTES = ).*(?=;$)/m;

/** Call this before loading the product. It changes no file. */
export function parsePoliciesInline(): void {
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      if (url !== READER) return loaded;
      const source = String(loaded.source);
      if (!THRESHOLD.test(source)) throw new Error(`${url} no longer has MAX_INLINE_BYTES`);
      return { ...loaded, source: source.replace(THRESHOLD, 'Infinity') };
    },
  });
}
