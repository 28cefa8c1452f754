/** Finds the Node that Lastmile runs on. The launcher's files are plain JavaScript, for any Node from 18 on. */

const { dirname, join } = require('node:path');

const REQUIRED_NODE = '26.4';

/** @param {string} required such as `26.4` @returns {boolean} */
function isNodeAtLeast(required) {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
  const [requiredMajor = 0, requiredMinor = 0] = required.split('.').map(Number);
  return major > requiredMajor || (major === requiredMajor && minor >= requiredMinor);
}

/** @returns {string} the Node that npm installed with Lastmile, or else this one if it is new enough */
function findNode() {
  const name = `${process.platform === 'darwin' ? 'node-bin' : 'node'}-${process.platform}-${process.arch}`;
  try {
    return join(dirname(require.resolve(`${name}/package.json`)), 'bin', 'node');
  } catch {
    if (isNodeAtLeast(REQUIRED_NODE)) return process.execPath;
    throw new Error(
      `Node ${REQUIRED_NODE} or later is required, this is ${process.version}, and the package ${name} is not installed. ` +
        'Install a newer Node, or reinstall Lastmile without --omit=optional.',
    );
  }
}

module.exports = { REQUIRED_NODE, findNode, isNodeAtLeast };
