/** `lastmile/client`: the SDK from the sources in a clone, and from the build in the npm package or on a Node without type stripping. */

const { existsSync } = require('node:fs');
const { join } = require('node:path');

const sources = join(__dirname, '../../broker/client/client.ts');
const build = join(__dirname, '../../dist/broker/client/client.cjs');
const sdk = require(process.features.typescript && existsSync(sources) ? sources : build);

// One assignment per name, so that Node finds the named exports for `import`.
exports.connect = sdk.connect;
exports.LastmileClient = sdk.LastmileClient;
exports.LastmileError = sdk.LastmileError;
exports.LastmileReason = sdk.LastmileReason;
