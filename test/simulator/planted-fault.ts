/** Load this with `--import` to give the brokers a fault: their queries of the audit log find no encryption. */

import { registerHooks } from 'node:module';

registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    if (!url.endsWith('/outstanding-ciphertexts.ts')) return loaded;
    return { ...loaded, source: String(loaded.source).replace('ENCRYPTING.has(operation)', 'false') };
  },
});
