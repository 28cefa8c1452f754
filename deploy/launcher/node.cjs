/**
 * Refuses a Node that is too old. The launcher is CommonJS without new syntax, so that such a Node gets this far.
 *
 * Usage: node deploy/launcher/node.cjs
 */

const REQUIRED_NODE = require('../../package.json').engines.node.replace('>=', '');

/**
 * Exits unless this Node is at least `required`. The build copies this function's text, so it uses only `process`.
 *
 * @param {string} required such as `26.4`
 */
function requireNode(required) {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
  const [requiredMajor = 0, requiredMinor = 0] = required.split('.').map(Number);
  if (major > requiredMajor) return;
  if (major === requiredMajor && minor >= requiredMinor) return;
  process.stderr.write(
    `lastmile: Node ${required} or later is required, but ${process.execPath} is ${process.version}. ` +
      'Install it from https://nodejs.org/en/download, and put it first on the PATH.\n',
  );
  process.exit(1);
}

module.exports = { REQUIRED_NODE, requireNode };

if (require.main === module) requireNode(REQUIRED_NODE);
