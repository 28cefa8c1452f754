/** Reads `--client-secret-file`: the secret alone, or the JSON file that a provider offers for download. */

import { withJsonMistake } from '../../../../base/pasted.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { readTextFile } from '../../../input/files.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { SsoFlags } from './flags.ts';

/** No message quotes the file. @throws CliError */
export async function readClientSecret(
  context: CliContext,
  { clientSecretFile: file, clientId }: SsoFlags,
): Promise<string | undefined> {
  if (!file) return undefined;
  const refusal = (problem: string): CliError =>
    new CliError(EXIT.usage, `${file} ${problem}`, {
      advice: "give a file with only this client's secret, or its JSON file from Google's console",
    });
  const text = (await readTextFile(context, file, 4096)).trim();
  const isJson = /^[{[]\s*["{]|^\{\s*[\u2018-\u201f]|^\{\s*\}$/.test(text);
  const client = isJson ? clientIn(text) : { client_secret: text };
  const { client_secret: secret, client_id: id = clientId } = client;
  if (typeof secret !== 'string' || secret === '') {
    throw refusal(withJsonMistake('has no client secret', text));
  }
  if (/[\r\n]/.test(secret)) throw refusal('has several lines');
  if (id !== clientId) throw refusal('has the secret of another client than --client-id');
  return secret;
}

/** Google nests the client under its type. A registration response (RFC 7591) does not. */
function clientIn(json: string): { readonly client_secret?: unknown; readonly client_id?: unknown } {
  try {
    const document = JSON.parse(json);
    return document.installed ?? document.web ?? document;
  } catch {
    // The parser's message would quote the secret.
    return {};
  }
}
