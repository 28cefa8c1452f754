/**
 * Runs the packaged CLI's commands in one process on a broker's host, where they see that host's clock.
 * A launch for each of the journey's thousand commands would cost a second each.
 *
 * Usage: command-server.ts LASTMILE SOCKET. A connection carries one command's arguments, and then its result, as JSON.
 */

import { globSync, realpathSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';

const [program = '', socket = ''] = process.argv.slice(2);
const chunks = globSync(
  join(dirname(realpathSync(program)), '../broker/{bundle/program-*.js,cli/program.ts}'),
);
// The bundle has two chunks of that name, whose hashes decide their order. Only one keeps the exports' names.
const modules = await Promise.all(chunks.map((chunk) => import(chunk)));
const runCli = modules.find((one) => 'runCli' in one)?.runCli;
if (runCli === undefined) throw new Error(`${program} has no chunk that exports runCli`);

async function run(args: string[]) {
  const stdout = new PassThrough();
  const stderr = new PassThrough();
  const printed = Promise.all([text(stdout), text(stderr)]);
  const context = { stdout, stderr, stdin: Readable.from([]), env: process.env, cwd: process.cwd() };
  const code = await runCli(context, args);
  stdout.end();
  stderr.end();
  const [out, err] = await printed;
  return { code, out, err };
}

createServer((connection) => {
  createInterface(connection).once('line', async (line) => {
    connection.end(JSON.stringify(await run(JSON.parse(line))));
  });
}).listen(socket, () => process.stdout.write('listening\n'));
