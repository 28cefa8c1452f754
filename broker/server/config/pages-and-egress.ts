/** Defines the sections of lastmile.yaml for notification destinations, witnesses and the HTTPS listeners. */

import { isAbsolute } from 'node:path';
import { z } from 'zod';
import { quoteSource } from '../../../policy/source/source-issue.ts';
import { CHAT_CONTEXT, NOTIFICATION_TYPES } from '../../api/egress/notification.ts';
import type { Destination } from '../../api/egress/protocol.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import { credential, credentialFile, path, program } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, setting } from '../../common/config/setting.ts';
import { duration, isLoopback, itemName } from '../../common/config/values.ts';
import type { ConfigDocument } from './schema.ts';

const secret = (security: rules.Security) =>
  group({
    file: setting(path('webhook-secret').optional(), {
      description: 'A file of mode 0400 or 0600.',
      reload: LIVE,
      security,
    }),
    credential: setting(credential('webhook-credential').optional(), {
      description:
        'The name of a systemd credential (`LoadCredential=`), read from `$CREDENTIALS_DIRECTORY`.',
      reload: LIVE,
      security,
    }),
  });

type SecretSource = z.output<ReturnType<typeof secret>>;

const ca = setting(path('roots').optional(), {
  description: 'A PEM file with the CA certificates that verify the receiver, replacing the public roots.',
  reload: LIVE,
  security: rules.TRUST_FILE,
});

const events = z
  .array(z.enum(NOTIFICATION_TYPES))
  .min(1)
  .max(NOTIFICATION_TYPES.length)
  // Most findings are notices about ordinary changes, and an alert already has its own event.
  .default(NOTIFICATION_TYPES.filter((type) => type !== 'anomaly.finding'));

const approverGroups = z
  .array(z.string().regex(/^[^\s,]{1,128}$/, 'must be the name of one group'))
  .min(1)
  .max(64);

const chat = group({
  format: setting(z.enum(['slack', 'teams']), {
    description: '`slack` for an incoming webhook, or `teams` for a Workflows webhook.',
    reload: LIVE,
    security: rules.ANY,
  }),
  context: setting(z.array(z.enum(CHAT_CONTEXT)).default([]), {
    description:
      'The free text that messages include: the requester’s `reason` and `ticket`. `reason` also adds the reason for a rejection.',
    reload: LIVE,
    security: rules.MORE_WEAKENS,
  }),
  url: secret(rules.ANY).describe(
    'The source of the `https://` URL, which is a credential. Set exactly one of `file` and `credential`.',
  ),
  ca,
});

const webhook = group({
  url: setting(z.string().min(1).max(2048), {
    description:
      'The receiver’s `https://` URL. In development, loopback addresses may use `http://`. Redirects are not followed.',
    reload: LIVE,
    security: rules.ENDPOINT,
  }),
  secret: secret(rules.OWN_CREDENTIAL).describe(
    'The source of the webhook signing secrets, one per line: `whsec_` followed by base64, or text of at least 24 bytes. Set exactly one of `file` and `credential`.',
  ),
  ca,
});

export const destinationSchema = group({
  name: setting(itemName(), {
    description: 'The name that identifies this destination in logs.',
    reload: LIVE,
    security: rules.ITEM_NAME,
  }),
  events: setting(events, {
    description:
      'The event types to deliver. By default, all but `anomaly.finding`, which also reports findings that are not alerts.',
    reload: LIVE,
    security: rules.FEWER_WEAKENS,
  }),
  groups: setting(approverGroups.optional(), {
    description:
      'Limits `approval.*` and `emergency.used` to requests that one of these approver groups may vote on.',
    reload: LIVE,
    security: rules.ANY_MEMBER,
  }),
  chat: setting(chat.optional(), {
    description:
      'Posts each event to [Slack or Teams](../guides/webhooks.md#post-to-slack-or-teams). Set exactly one of `chat`, `webhook` and `hook`.',
    reload: LIVE,
    security: rules.ANY,
  }),
  webhook: setting(webhook.optional(), {
    description: 'Delivers each event as a signed JSON POST request. See [webhooks](../guides/webhooks.md).',
    reload: LIVE,
    security: rules.ANY,
  }),
  hook: setting(program('hook').optional(), {
    description:
      'The absolute path and arguments of a program to run for each event. It runs without a shell and reads JSON from standard input.',
    reload: LIVE,
    security: rules.COMMAND,
  }),
  timeout: setting(duration({ min: '100ms', max: '2m' }).prefault('10s'), {
    description: 'The timeout for each delivery attempt.',
    reload: LIVE,
    security: rules.LOWER_WEAKENS,
  }),
});

const witnesses = group({
  policy: setting(path('witness-policy'), {
    description:
      'A c2sp.org/tlog-policy file that lists the witnesses, their URLs and the quorum. Read again at every reload.',
    reload: LIVE,
    security: rules.TRUST_FILE,
  }),
  ca: setting(path('roots').optional(), {
    description:
      'A PEM file with the CA certificates that verify the witnesses’ TLS certificates. Defaults to Node’s built-in roots.',
    reload: LIVE,
    security: rules.TRUST_FILE,
  }),
  timeout: setting(duration({ min: '100ms', max: '20s' }).prefault('5s'), {
    description: 'The timeout for each request.',
    reload: LIVE,
    security: rules.LOWER_WEAKENS,
  }),
});

export const witnessesSchema = setting(witnesses.optional(), {
  description:
    '[Witnesses](../guides/witnesses.md) that cosign checkpoints, so that even the holder of the log key cannot rewrite the audit log.',
  reload: LIVE,
  security: rules.REMOVING_WEAKENS,
});

/** An HTTPS listener without client certificates, used for the approval pages and for key publication. */
export function toHttpsListener(
  listener: NonNullable<ConfigDocument['listen']['pages']>,
  at: (path: string) => string,
) {
  const { address, name, public_port: publicPort, certificate, key } = listener;
  return { address, name, publicPort, certificate: at(certificate), key: at(key) } as const;
}

export function checkCourier({ courier, profile }: ConfigDocument, findings: Findings): void {
  const names = new Set<string>();
  for (const [i, { name, chat, webhook, hook }] of (courier?.destinations ?? []).entries()) {
    const path = ['courier', 'destinations', i];
    if (names.has(name)) findings.add([...path, 'name'], `another destination is named ${quoteSource(name)}`);
    names.add(name);
    if ([chat, webhook, hook].filter(Boolean).length !== 1)
      findings.add(
        path,
        `the destination ${quoteSource(name)} needs exactly one of \`chat\`, \`webhook\` and \`hook\``,
      );
    if (webhook !== undefined) {
      findings.add([...path, 'webhook', 'url'], webhookFinding(webhook.url, profile));
      findings.add([...path, 'webhook', 'secret'], secretFinding(webhook.secret));
    }
    if (chat !== undefined) findings.add([...path, 'chat', 'url'], secretFinding(chat.url));
    const program = hook?.[0];
    if (program !== undefined && (!isAbsolute(program) || program.includes('=')))
      findings.add([...path, 'hook', 0], `${quoteSource(program)} must be an absolute path without \`=\``);
  }
}

function secretFinding({ file, credential }: SecretSource): FileFinding {
  if (/^https?:\/\//.test(file ?? ''))
    return '`file` must be the path of a file that holds the secret, not a URL';
  return (file === undefined) === (credential === undefined)
    ? 'needs exactly one of `file` and `credential`'
    : undefined;
}

function webhookFinding(text: string, profile: ConfigDocument['profile']): FileFinding {
  const url = URL.parse(text);
  if (url === null) return `${quoteSource(text)} is not a URL`;
  if (url.username !== '' || url.password !== '')
    return 'must not contain a user or password: deliveries are signed instead';
  if (url.hash !== '') return `${quoteSource(text)} has a fragment, which is never sent to the receiver`;
  if (url.protocol === 'https:') return undefined;
  const host = url.hostname.replace(/^\[|\]$/g, '');
  const isAllowed = url.protocol === 'http:' && profile === 'development' && isLoopback(host);
  return isAllowed ? undefined : `${quoteSource(text)} must begin with https://`;
}

type DestinationDocument = NonNullable<ConfigDocument['courier']>['destinations'][number];

export function toDestination(
  { name, events, groups, timeout, chat, webhook, hook }: DestinationDocument,
  at: (path: string) => string,
  profile: ConfigDocument['profile'],
): Destination {
  const common = { name, events, groups, timeoutMs: timeout };
  const files = (
    { file = '', credential }: SecretSource,
    ca: string | undefined,
  ): { secretFile: string; caFile?: string } => ({
    secretFile: credential === undefined ? at(file) : credentialFile(credential),
    ...(ca === undefined ? {} : { caFile: at(ca) }),
  });
  const allowsLoopbackHttp = profile === 'development';
  if (chat) {
    const { format, context } = chat;
    return { kind: 'chat', ...common, format, context, allowsLoopbackHttp, ...files(chat.url, chat.ca) };
  }
  if (webhook) return { kind: 'webhook', ...common, url: webhook.url, ...files(webhook.secret, webhook.ca) };
  return { kind: 'hook', ...common, command: hook ?? [] };
}
