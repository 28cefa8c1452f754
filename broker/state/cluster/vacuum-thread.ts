/** Runs as a worker thread, and copies a SQLite file without its free pages. */

import { DatabaseSync } from 'node:sqlite';
import { workerData } from 'node:worker_threads';

const { file, target } = workerData as { readonly file: string; readonly target: string };
const database = new DatabaseSync(file);
try {
  database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF');
  database.prepare('VACUUM INTO ?').run(target);
} finally {
  database.close();
}
