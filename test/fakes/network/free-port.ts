/** Finds loopback ports for programs that cannot report the port they took, or that must restart on the same one. */

import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';

// Below Linux's ephemeral range, so the system never assigns one to another socket before the program binds it.
// Each vitest worker has its own block and goes through it in turn. A concurrent run starts at another block.
const BLOCK = 500;
const FIRST_BLOCK = Number(process.env['LASTMILE_TEST_PORT_BLOCK'] ?? 0);
const FIRST = 20_000 + BLOCK * ((FIRST_BLOCK + Number(process.env['VITEST_POOL_ID'] ?? 0)) % 24);
let turn = randomInt(BLOCK);

async function isFree(port: number): Promise<boolean> {
  const server = createServer().listen(port, '127.0.0.1');
  try {
    await once(server, 'listening');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return false;
    throw error;
  }
  await once(server.close(), 'close');
  return true;
}

/** Returns a free port. The port after it is never returned. */
export async function freePort(): Promise<number> {
  for (let tried = 0; tried < BLOCK / 2; tried++) {
    const port = FIRST + ((2 * turn++) % BLOCK);
    if (await isFree(port)) return port;
  }
  throw new Error(`no port from ${FIRST} to ${FIRST + BLOCK} is free`);
}

/** Returns the first of two neighbouring free ports. */
export async function freePorts(): Promise<number> {
  for (;;) {
    const first = await freePort();
    if (await isFree(first + 1)) return first;
  }
}
