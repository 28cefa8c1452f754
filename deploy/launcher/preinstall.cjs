/**
 * Stops an installation that cannot work, and says what to do. npm then restores the installed version.
 *
 * Usage: node deploy/launcher/preinstall.cjs [--without-add-ons]
 */

const { REQUIRED_NODE, requireNode } = require('./node.cjs');

requireNode(REQUIRED_NODE);
try {
  require('./npm-node.cjs').refuseNpmNode();
  // npm may compile pkcs11js with node-gyp, which also needs these two.
  if (process.argv[2] !== '--without-add-ons') require('./addon.cjs').requireTools(['make', 'python3']);
} catch (error) {
  process.stderr.write(`lastmile: ${error instanceof Error ? error.message : error}\n`);
  process.exitCode = 1;
}
