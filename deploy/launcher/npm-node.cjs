/**
 * Finds a broker that depends on the Node that npm installed with 0.9.0. Installing this release removes that Node,
 * after which the broker could start no child process, and its unit could not restart it. Delete this file once 0.9.0
 * is no longer the previous release.
 */

const { globSync, readFileSync } = require('node:fs');
const { join } = require('node:path');

/** @param {string} file */
function contentOf(file) {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    // A process has exited, or the file belongs to another user.
    return '';
  }
}

/**
 * Throws the step to take if a unit or a running broker of this installation uses npm's Node.
 *
 * @param {string} [units] the directory of systemd's units
 */
function refuseNpmNode(units = '/etc/systemd/system') {
  const root = join(__dirname, '../..');
  // npm puts it inside a clone or a global package, and beside a project's package.
  const nodes = ['node_modules', '..'].map((place) =>
    join(root, place, `node-linux-${process.arch}/bin/node`),
  );
  const unitFiles = globSync('lastmile*.service{,.d/*.conf}', { cwd: units }).map((name) =>
    join(units, name),
  );
  const commandLines = globSync('/proc/[0-9]*/cmdline').map((file) => contentOf(file).split('\0'));
  for (const node of nodes) {
    const problem = `the broker runs on ${node}, which this release of Lastmile no longer installs`;
    const files = unitFiles.filter((file) => contentOf(file).includes(node)).sort();
    if (files.length > 0) {
      throw new Error(
        `${problem}. First replace that path with that of the machine's Node in ${files.join(' and ')}, ` +
          'and run: systemctl daemon-reload && systemctl restart lastmile',
      );
    }
    if (commandLines.some((words) => words[0] === node && words.includes('serve'))) {
      throw new Error(`${problem}. First stop the broker, or restart it on the machine's Node.`);
    }
  }
}

module.exports = { refuseNpmNode };
