/** Opens the regular files of a release, which can be thousands of small ones. */

import { ByteSource } from '../../client/envelope/byte-source.ts';
import type { CliContext } from '../shared/context.ts';
import { openFile, readFileBytes, requireRegularFile } from './files.ts';

/** Up to this size, a stream costs more than the content. */
const SMALL_BYTES = 256 << 10;
/** A small file may grow before it is read. */
const MAX_GROWN_BYTES = 64 << 20;

/** Close the result. @throws CliError with exit code 2 for anything but a readable regular file */
export async function openRegularFile(context: CliContext, file: string): Promise<ByteSource> {
  const { size } = requireRegularFile(context, file);
  if (size > SMALL_BYTES) return openFile(context, file);
  return ByteSource.of(await readFileBytes(context, file, MAX_GROWN_BYTES));
}
