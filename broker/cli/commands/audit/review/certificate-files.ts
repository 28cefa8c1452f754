/** Reads certificates from files and directories, keyed by the digest that the audit log records. */

import { X509Certificate } from 'node:crypto';
import { readdir, stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { derItems } from '../../../../evidence/shared/der-items.ts';
import { tbsCertificateDigest } from '../../../../keyuse/certificates/issuance/relint.ts';
import { readFileBytes } from '../../../input/files.ts';
import type { CliContext } from '../../../shared/context.ts';
import { printable } from '../../../shared/output.ts';

const MAX_FILE_BYTES = 256 * 1024 * 1024;

/** Returns DER certificates by `input.sha256`. Skips other PEM blocks, such as private keys. */
export async function certificatesIn(
  context: CliContext,
  paths: readonly string[],
): Promise<Map<string, Uint8Array>> {
  const found = new Map<string, Uint8Array>();
  for (const path of paths) {
    for (const file of await filesOf(resolve(context.cwd, path))) {
      const content = await readFileBytes(context, file, MAX_FILE_BYTES);
      const items = derItems(content, file);
      const all =
        items.length === 0
          ? [content]
          : items.filter(({ label }) => label?.endsWith('CERTIFICATE') ?? true).map(({ der }) => der);
      try {
        for (const { raw } of all.map((one) => new X509Certificate(one)))
          found.set(tbsCertificateDigest(raw), raw);
      } catch (cause) {
        throw new CliError(EXIT.usage, `${printable(file)} is not a PEM or DER certificate`, { cause });
      }
    }
  }
  return found;
}

async function filesOf(path: string): Promise<string[]> {
  try {
    if (!(await stat(path)).isDirectory()) return [path];
    const names = await readdir(path, { recursive: true });
    return names.filter((name) => /\.(pem|crt|cer|der)$/i.test(name)).map((name) => join(path, name));
  } catch (cause) {
    throw new CliError(
      EXIT.usage,
      `cannot read ${printable(path)}: ${(cause as NodeJS.ErrnoException).code}`,
      { cause },
    );
  }
}
