/** Reads the files of a running broker, whose audit log creates, renames and removes files a second after every entry. */

import { cpSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';

const hasVanished = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ENOENT';

/** Maps `look` over every path below the directory. Restarts if a file vanishes, to see it under its new name. */
export function eachLiveFile<T>(directory: string, look: (path: string) => T): T[] {
  return again(() =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => look(join(directory, name))),
  );
}

/** A copy of a log's directory during which no tree head or checkpoint was published. `to` is replaced. */
export function copyLiveLog(from: string, to: string): void {
  const heads = () => ['treehead', 'checkpoint'].map((name) => readFileSync(join(from, name), 'utf8')).join();
  for (let before = ''; before !== heads();) {
    before = heads();
    again(() => {
      rmSync(to, { recursive: true, force: true });
      cpSync(from, to, { recursive: true });
    });
  }
}

/** Retries are bounded: a file that never exists is a bug in the test. */
function again<T>(work: () => T): T {
  for (let tries = 1; ; tries++) {
    try {
      return work();
    } catch (error) {
      if (!hasVanished(error) || tries === 100) throw error;
    }
  }
}
