/**
 * Entry point of the publication gateway, which serves the broker's public documents over HTTPS. It sends the broker
 * only counts and tile paths. It is a separate program from `../gateway.ts`, so that it neither loads nor can read the
 * gRPC, protobuf and certificate parsing code.
 */

import type { IncomingMessage, ServerResponse } from 'node:http';
import { connectToParent, readChildArguments } from '../../../../../hsm-adapters/processes/child-side.ts';
import type { CertificateUpdate } from '../../../../proto/certificate-update.ts';
import {
  GatewayFrame,
  type GatewayLimits,
  type InheritedSockets,
  LOG_PREFIX,
  PUBLIC_LOG_PATH,
  type PublicationConfiguration,
  type PublicationHttpStatus,
  type Refusal,
  type TlsMaterial,
} from '../../protocol.ts';
import { beginListening } from '../begin-listening.ts';
import { HttpsListener } from '../https-listener.ts';
import { PublicTiles } from './public-tiles.ts';
import { rejectInvalidRequest, StaticDocuments } from './static-documents.ts';

const SWEEP_MS = 500;

const { user } = readChildArguments();
const documents = new StaticDocuments();
const tiles: PublicTiles = new PublicTiles((path) =>
  channel.send(GatewayFrame.WantLogFile, 0, Buffer.from(path)),
);
const answered = new Map<PublicationHttpStatus, number>();
const refused = new Map<Refusal, number>();
const mayAccept = Promise.withResolvers<void>();
let listener: HttpsListener | undefined;

const channel = connectToParent({
  keepsNetwork: true,
  frame(type, id, payload) {
    switch (type) {
      case GatewayFrame.Configure:
        void start(JSON.parse(payload.toString('utf8')) as PublicationConfiguration & InheritedSockets);
        return;
      case GatewayFrame.Documents:
        if (documents.take(id, payload)) channel.send(GatewayFrame.Published, 0);
        return;
      case GatewayFrame.Update:
        channel.send(
          GatewayFrame.Updated,
          documents.update(JSON.parse(payload.toString('utf8')) as CertificateUpdate),
        );
        return;
      case GatewayFrame.LogFile:
        tiles.take(id, payload);
        return;
      case GatewayFrame.Vouched:
        documents.vouched();
        return;
      case GatewayFrame.Limits:
        listener?.resize((JSON.parse(payload.toString('utf8')) as GatewayLimits).maxConnections);
        channel.send(GatewayFrame.Renewed, id);
        return;
      case GatewayFrame.Certificates:
        listener?.renew(JSON.parse(payload.toString('utf8')) as TlsMaterial);
        channel.send(GatewayFrame.Renewed, id);
        return;
      case GatewayFrame.Sockets:
        listener?.setSockets(id);
        return;
      case GatewayFrame.Accept:
        mayAccept.resolve();
        return;
      case GatewayFrame.Drain:
        void drain(id);
        return;
      default:
        throw new Error(`unexpected frame of type ${type}`);
    }
  },
  closed() {
    // connectToParent exits the process, so the gateway never outlives the broker.
  },
});

/** The broker's drain timeout limits responses in progress. */
async function drain(lingerMs: number): Promise<void> {
  await listener?.drain(lingerMs);
  reportCounts();
  channel.end();
}

async function start(configuration: PublicationConfiguration & InheritedSockets): Promise<void> {
  const { tls, maxConnections } = configuration;
  const opened = new HttpsListener(configuration, tls, {
    maxConnections,
    refused: (reason) => count(refused, reason),
    request: (request, response) => void answer(request, response, opened.authority),
  });
  listener = opened;
  if (await beginListening(opened, configuration, { channel, user, mayAccept: mayAccept.promise }))
    setInterval(reportCounts, SWEEP_MS).unref();
}

async function answer(request: IncomingMessage, response: ServerResponse, authority: string): Promise<void> {
  const path = request.url?.startsWith(LOG_PREFIX) ? request.url.slice(LOG_PREFIX.length) : '';
  const status = PUBLIC_LOG_PATH.test(path)
    ? (rejectInvalidRequest(request, response, authority) ?? (await tiles.answer(path, response)))
    : documents.answer(request, response, authority);
  count(answered, status);
}

function count<Name>(counts: Map<Name, number>, name: Name): void {
  counts.set(name, (counts.get(name) ?? 0) + 1);
}

function reportCounts(): void {
  for (const [status, times] of answered) channel.send(GatewayFrame.Answered, times, Buffer.from(status));
  for (const [reason, times] of refused) channel.send(GatewayFrame.Refused, times, Buffer.from(reason));
  answered.clear();
  refused.clear();
}
