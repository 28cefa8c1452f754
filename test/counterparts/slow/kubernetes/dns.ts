/**
 * The node's DNS server, in place of CoreDNS. It answers A queries for Services, for the pods of headless Services and
 * for the names in the node's /etc/hosts. Usage: node dns.ts ADDRESS
 */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get } from 'node:https';
import { json } from 'node:stream/consumers';

interface Endpoint {
  readonly ip: string;
  readonly hostname?: string;
}

/** The fields of a Service and of its Endpoints. An error response has neither. */
interface Resource {
  readonly spec?: { readonly clusterIP: string };
  readonly subsets?: readonly { readonly addresses?: readonly Endpoint[] }[];
}

const CLUSTER_NAME = /^(?:([\w-]+)\.)?([\w-]+)\.([\w-]+)\.svc\.cluster\.local$/;
const HEADER_BYTES = 12;
const TYPE_A = 1;
const FLAGS = { found: 0x8580, notFound: 0x8583 };
/** A pointer to the question's name, type A, class IN, a TTL of 0 and the length of an address. */
const ANSWER_PREFIX = Buffer.from('c00c00010001000000000004', 'hex');

const { clusters, users } = JSON.parse(readFileSync(process.env['KUBECONFIG'] ?? '', 'utf8'));
const { server, 'certificate-authority': caFile } = clusters[0].cluster;
const options = { ca: readFileSync(caFile), headers: { authorization: `Bearer ${users[0].user.token}` } };

async function read(path: string): Promise<Resource> {
  const [response] = await once(get(`${server}/api/v1/namespaces/${path}`, options), 'response');
  return (await json(response)) as Resource;
}

function hostAddresses(name: string): readonly string[] {
  const lines = readFileSync('/etc/hosts', 'utf8').split('\n');
  return lines.filter((line) => line.endsWith(` ${name}`)).map((line) => line.slice(0, line.indexOf(' ')));
}

async function addressesOf(name: string): Promise<readonly string[]> {
  const [, pod, service, namespace] = CLUSTER_NAME.exec(name) ?? [];
  if (service === undefined) return hostAddresses(name);
  const { spec } = await read(`${namespace}/services/${service}`);
  if (spec === undefined) return [];
  if (spec.clusterIP !== 'None') return pod === undefined ? [spec.clusterIP] : [];
  const { subsets = [] } = await read(`${namespace}/endpoints/${service}`);
  const endpoints = subsets.flatMap(({ addresses = [] }) => addresses);
  return endpoints.filter(({ hostname }) => pod === undefined || hostname === pod).map(({ ip }) => ip);
}

async function respond(query: Buffer): Promise<Buffer> {
  const labels: string[] = [];
  let offset = HEADER_BYTES;
  for (let length = query.readUInt8(offset); length > 0; length = query.readUInt8(offset)) {
    labels.push(query.toString('latin1', offset + 1, offset + 1 + length));
    offset += 1 + length;
  }
  const addresses = await addressesOf(labels.join('.').toLowerCase());
  const answers = query.readUInt16BE(offset + 1) === TYPE_A ? addresses : [];
  const header = Buffer.alloc(HEADER_BYTES);
  header.writeUInt16BE(query.readUInt16BE(0), 0);
  header.writeUInt16BE(addresses.length > 0 ? FLAGS.found : FLAGS.notFound, 2);
  header.writeUInt16BE(1, 4);
  header.writeUInt16BE(answers.length, 6);
  const question = query.subarray(HEADER_BYTES, offset + 5);
  const records = answers.flatMap((address) => [ANSWER_PREFIX, Buffer.from(address.split('.').map(Number))]);
  return Buffer.concat([header, question, ...records]);
}

const socket = createSocket('udp4', (query, { port, address }) => {
  respond(query).then(
    (response) => socket.send(response, port, address),
    (error: unknown) => process.stderr.write(`${error}\n`),
  );
});
socket.bind(53, process.argv[2]);
