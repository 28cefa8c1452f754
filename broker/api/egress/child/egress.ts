/** Entry point of the egress process, which delivers notifications and reports the outcomes over its pipe. */

import {
  connectToParent,
  dropPrivileges,
  readChildArguments,
} from '../../../../hsm-adapters/processes/child-side.ts';
import { InputFileError } from '../../../base/decode.ts';
import { readPemFileSync, readTextSync } from '../../../common/text/read-file.ts';
import { type Notification, parseNotification } from '../notification.ts';
import { type Destination, EgressFrame, type EgressProcessConfiguration } from '../protocol.ts';
import { chatMessage, readChatUrl } from './chat.ts';
import { Dispatcher } from './dispatcher.ts';
import { runHook } from './hook.ts';
import { otlpService } from './otlp-service.ts';
import { checkRoots } from './outbound/roots.ts';
import { peerCheck } from './peers.ts';
import { Queue } from './queue.ts';
import { type EgressService, handleServiceCall } from './service.ts';
import { sinkService } from './sink-service.ts';
import { postJson, postWebhook, readSecrets, type Secret } from './webhook.ts';
import { openWitnesses } from './witnesses.ts';

/**
 * This is the only Lastmile process that sends notifications. It sees its destinations and their secrets, and the
 * notifications, audit entries, traces and metrics that it delivers. It has no PIN, key or policy. It returns only
 * delivery outcomes and witness responses to the broker.
 *
 * The queue is its working directory, because it switches to a user that owns that directory but cannot traverse the
 * parents.
 */
const { user } = readChildArguments();
let dispatcher: Dispatcher | undefined;
let queue: Queue | undefined;
let services: readonly EgressService[] = [];

const SERVICES: readonly ((configuration: EgressProcessConfiguration, isDryRun: boolean) => EgressService)[] =
  [sinkService, openWitnesses, otlpService];

const channel = connectToParent({
  keepsNetwork: true,
  frame(type, id, payload) {
    switch (type) {
      case EgressFrame.Configure:
      case EgressFrame.Try:
        configure(
          JSON.parse(payload.toString('utf8')) as EgressProcessConfiguration,
          type === EgressFrame.Try,
        );
        return;
      case EgressFrame.Finish:
        void Promise.all([dispatcher, ...services].map((part) => part?.finish?.())).then(() => channel.end());
        return;
      case EgressFrame.Call:
        void handleServiceCall(services, channel, id, payload);
        return;
      case EgressFrame.Tell:
        enqueueNotification(id, parseNotification(payload.toString('utf8')));
        return;
      default:
        throw new Error(`unexpected frame of type ${type}`);
    }
  },
  closed() {
    // connectToParent exits the process. Queued deliveries are already on disk.
  },
});

interface Credentials {
  readonly url: string;
  readonly secrets: readonly Secret[];
  readonly ca: string | undefined;
}

function configure(configuration: EgressProcessConfiguration, isDryRun: boolean): void {
  const credentials = new Map<string, Credentials>();
  try {
    for (const destination of configuration.destinations) {
      if (destination.kind !== 'hook') credentials.set(destination.name, readCredentials(destination));
    }
    services = SERVICES.map((open) => open(configuration, isDryRun));
    for (const [name, { ca }] of credentials)
      if (isDryRun && ca !== undefined) checkRoots(ca, `destination ${name}: its`);
    const checkPeers = isDryRun ? peerCheck(configuration, (name) => credentials.get(name)!.url) : undefined;
    dropPrivileges(user);
    if (checkPeers === undefined) start(configuration, credentials);
    else void checkPeers().then((lines) => channel.send(EgressFrame.Ready, 0, Buffer.from(lines.join('\n'))));
  } catch (error) {
    channel.send(EgressFrame.Failed, 0, Buffer.from(error instanceof Error ? error.message : String(error)));
    channel.end();
  }
}

function readCredentials(destination: Exclude<Destination, { kind: 'hook' }>): Credentials {
  const { name, kind, secretFile, caFile } = destination;
  try {
    const text = readTextSync(secretFile);
    return {
      url: kind === 'chat' ? readChatUrl(text, destination.allowsLoopbackHttp) : destination.url,
      secrets: kind === 'chat' ? [] : readSecrets(text),
      ca: caFile === undefined ? undefined : readPemFileSync(caFile),
    };
  } catch (cause) {
    const { code, message, path = secretFile } = cause as NodeJS.ErrnoException;
    const why = cause instanceof InputFileError ? message : `${path} ${code ?? message}`;
    throw new Error(`destination ${name}: ${why}`, { cause });
  }
}

function start(
  configuration: EgressProcessConfiguration,
  credentials: ReadonlyMap<string, Credentials>,
): void {
  const opened = new Queue(configuration.maxQueued, Date.now);
  const { deliveries, unreadable } = opened.open();
  queue = opened;
  dispatcher = new Dispatcher({
    configuration,
    queue: opened,
    deliver: (destination, notice) => {
      if (destination.kind === 'hook') return runHook(destination, notice);
      const { url, secrets, ca } = credentials.get(destination.name)!;
      const endpoint = { url, ca, timeoutMs: destination.timeoutMs, egress: configuration.egress };
      return destination.kind === 'chat'
        ? postJson(endpoint, JSON.stringify(chatMessage(destination.format, notice, destination.context)))
        : postWebhook(endpoint, secrets, notice, Date.now());
    },
    outcome: (outcome) =>
      channel.send(EgressFrame.Outcome, opened.size, Buffer.from(JSON.stringify(outcome))),
    now: Date.now,
    after: (ms, run) => setTimeout(run, ms),
    random: Math.random,
  });
  for (const service of services) service.start?.();
  channel.send(EgressFrame.Ready, 0, Buffer.from(JSON.stringify({ queued: deliveries.length })));
  for (const file of unreadable) {
    const outcome = { destination: file, notice: '', what: 'unreadable', attempts: 0 };
    channel.send(EgressFrame.Outcome, opened.size, Buffer.from(JSON.stringify(outcome)));
  }
  dispatcher.resume(deliveries);
}

function enqueueNotification(id: number, notification: Notification): void {
  if (dispatcher === undefined || queue === undefined)
    throw new Error('received a notification before the configuration');
  let full: readonly string[];
  try {
    full = dispatcher.enqueueNotification(notification);
  } catch (error) {
    // ENOSPC, EDQUOT or EROFS. The broker keeps the notification and retries.
    const { code } = error as NodeJS.ErrnoException;
    if (typeof code !== 'string') throw error;
    channel.send(EgressFrame.NotWritten, id, Buffer.from(code));
    return;
  }
  if (full.length === 0) channel.send(EgressFrame.Taken, id);
  else channel.send(EgressFrame.Full, id, Buffer.from(full.join(', ')));
}
