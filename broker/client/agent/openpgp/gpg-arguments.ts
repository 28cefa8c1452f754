/** Translates the gpg options that git, rpmsign and Maven pass to those of `lastmile-agent openpgp sign`. */

import { statSync } from 'node:fs';
import { parseArgs } from 'node:util';

const [SWITCH, TEXT] = [{ type: 'boolean' }, { type: 'string' }] as const;
/** These concern prompts, passphrases and locks, which do not exist here. */
const WITHOUT_EFFECT = {
  ...Object.fromEntries(
    'batch yes no-tty no-verbose no-secmem-warning use-agent no-use-agent no-default-keyring lock-once lock-multiple lock-never'
      .split(' ')
      .map((name) => [name, SWITCH]),
  ),
  'pinentry-mode': TEXT,
  'passphrase-fd': TEXT,
};
const OPTIONS = {
  ...WITHOUT_EFFECT,
  sign: { ...SWITCH, short: 's' },
  'detach-sign': { ...SWITCH, short: 'b' },
  clearsign: SWITCH,
  'clear-sign': SWITCH,
  armor: { ...SWITCH, short: 'a' },
  'no-armor': SWITCH,
  'local-user': { ...TEXT, short: 'u', multiple: true },
  'default-key': TEXT,
  output: { ...TEXT, short: 'o' },
  'digest-algo': TEXT,
  'status-fd': TEXT,
} as const;

/** @throws Error for any other use of gpg */
export function agentArguments(args: string[], env: NodeJS.ProcessEnv): string[] {
  if (args.includes('--verify')) throw new Error('this program only signs: verify with gpg or gpgv');
  const { values, positionals } = parseArgs({ args, options: OPTIONS, allowPositionals: true });
  const isClear = Boolean(values.clearsign || values['clear-sign']);
  if (isClear === Boolean(values['detach-sign'])) throw new Error('give either --detach-sign or --clearsign');
  const [file = '-', ...otherFiles] = positionals;
  const [user = values['default-key'], ...otherUsers] = values['local-user'] ?? [];
  if (otherFiles.length + otherUsers.length > 0) throw new Error('give one file and one --local-user');
  if (file === '-' && values['passphrase-fd'] === '0')
    throw new Error('remove --passphrase-fd 0 and the passphrase, which would be signed with the input');
  const isFile = user !== undefined && statSync(user, { throwIfNoEntry: false })?.isFile();
  const publicKey = isFile ? user : env['LASTMILE_OPENPGP_PUBLIC_KEY'];
  if (!publicKey)
    throw new Error(
      `${user ? `there is no file \`${user}\`` : 'no key is named'}: give the path of the OpenPGP certificate as the key's name, or in LASTMILE_OPENPGP_PUBLIC_KEY`,
    );
  const form = isClear ? ['--clearsign'] : values.armor && !values['no-armor'] ? ['--armor'] : [];
  const options = Object.entries({
    key: env['LASTMILE_OPENPGP_KEY'],
    'public-key': publicKey,
    'local-user': !isFile && user,
    output: values.output ?? (file !== '-' && `${file}.${form.length > 0 ? 'asc' : 'sig'}`),
    'digest-algo': values['digest-algo'],
    'status-fd': values['status-fd'],
  }).flatMap(([name, value]) => (value ? `--${name}=${value}` : []));
  return ['openpgp', 'sign', ...form, ...options, '--', file];
}
