/** The thread that hashes the running program's files while the broker starts. Its `workerData` is the tree's root. */

import { createHash } from 'node:crypto';
import { closeSync, existsSync, openSync, readdirSync, readFileSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { parentPort, workerData } from 'node:worker_threads';

const SOURCES = ['broker', 'policy', 'hsm-adapters'];

function digestsOf(root: string): Record<string, string> {
  return {
    build: buildDigest(root),
    lockfile: digestIfPresent(join(root, 'package-lock.json')),
    // Not part of `build`, which a cluster compares: each host may compile its own add-ons.
    shimAddon: digestIfPresent(join(root, 'native/shim.node')),
    ecdsaAddon: digestIfPresent(join(root, 'native/ecdsa.node')),
    notifyAddon: digestIfPresent(join(root, 'native/notify.node')),
    nodeBinary: fileDigest(process.execPath),
  };
}

/** SHA-256 over the sorted list of every program file and its digest. */
function buildDigest(root: string): string {
  const digest = createHash('sha256');
  // A build has no `policy/`: that code is in the bundles.
  for (const directory of SOURCES.filter((name) => existsSync(join(root, name)))) {
    const files = readdirSync(join(root, directory), { recursive: true, encoding: 'utf8' })
      .filter((file) => /\.(ts|js|proto)$/.test(file) && !file.includes('.test.'))
      .sort();
    for (const file of files) {
      digest.update(`${directory}/${file}\0`);
      digest.update(
        createHash('sha256')
          .update(readFileSync(join(root, directory, file)))
          .digest(),
      );
    }
  }
  return digest.digest('hex');
}

function digestIfPresent(file: string): string {
  try {
    return createHash('sha256').update(readFileSync(file)).digest('hex');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 'absent';
    throw error;
  }
}

/** Hashes through one reusable buffer, because the Node binary has over 100 MB. */
function fileDigest(path: string): string {
  const digest = createHash('sha256');
  const buffer = Buffer.allocUnsafe(1 << 20);
  const file = openSync(path, 'r');
  try {
    for (let bytes = readSync(file, buffer); bytes > 0; bytes = readSync(file, buffer)) {
      digest.update(buffer.subarray(0, bytes));
    }
    return digest.digest('hex');
  } finally {
    closeSync(file);
  }
}

parentPort?.postMessage(digestsOf(workerData));
