/** Runs as a worker thread, and copies a SQLite file without its free pages. */

import { workerData } from 'node:worker_threads';
import { vacuumInto } from '../../common/fs/private-database.ts';

const { file, target } = workerData as { readonly file: string; readonly target: string };
vacuumInto(file, target);
