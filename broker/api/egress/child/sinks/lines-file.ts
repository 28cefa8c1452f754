/** Appends JSON lines to a file that another program reads and rotates. */

import { chmod, constants, open } from 'node:fs/promises';
import { DeliveryError } from '../outbound/delivery-error.ts';

const { O_RDWR, O_APPEND, O_CREAT, O_EXCL, O_DSYNC, O_NOFOLLOW, O_NONBLOCK } = constants;
const APPEND = O_RDWR | O_APPEND | O_DSYNC | O_NOFOLLOW | O_NONBLOCK;

/**
 * Durable on resolve. Reopens the file each time, so rotation needs no signal. Rejects if the write fails.
 * @param lineStart how every line of the sink's format begins
 */
export async function appendLines(path: string, lines: string, lineStart: string): Promise<void> {
  await create(path);
  await using file = await open(path, APPEND);
  const textAt = async (position: number, length: number): Promise<string> => {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, position);
    return buffer.toString('latin1', 0, bytesRead);
  };
  const stats = await file.stat();
  // A configuration mistake must not corrupt an unrelated file, or mix two formats.
  if (!stats.isFile() || (stats.size > 0 && (await textAt(0, lineStart.length)) !== lineStart)) {
    throw new DeliveryError(
      `${path} contains something other than audit entries in this format and was not modified`,
    );
  }
  // A crash or full disk may have left a partial line. That entry is resent on a new line.
  const isTorn = stats.size > 0 && (await textAt(stats.size - 1, 1)) !== '\n';
  await file.appendFile(isTorn ? `\n${lines}` : lines);
}

async function create(path: string): Promise<void> {
  try {
    await (await open(path, APPEND | O_CREAT | O_EXCL, 0o600)).close();
    // Override the umask, because a log shipper reads the file through the group of a setgid directory.
    await chmod(path, 0o640);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'EEXIST')
      throw new DeliveryError(`user ${process.getuid?.()} cannot create ${path}: ${code}`);
  }
}
