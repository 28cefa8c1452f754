import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import { HttpListener } from '../../../broker/api/gateway/child/https-listener.ts';
import { freePort } from '../../fakes/network/free-port.ts';

const REQUEST = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n';

let listener: HttpListener;
let port: number;
let handled: number;
beforeEach(async () => {
  handled = 0;
  listener = new HttpListener({
    maxConnections: 8,
    refused: () => undefined,
    request: (_request, response) => response.end(`answer ${++handled}`),
  });
  port = await freePort();
  await listener.listen({ host: '127.0.0.1', port });
  listener.open();
});
afterEach(() => listener.drain(0));

it('serves a few pipelined requests in order', async () => {
  const answers = await text(connect(port, '127.0.0.1').end(REQUEST.repeat(3)));
  expect(answers.match(/answer \d/g)).toEqual(['answer 1', 'answer 2', 'answer 3']);
});

it('closes a connection that pipelines thousands of requests, without parsing them all', async () => {
  const parsed: unknown[] = [];
  const count = (message: unknown): void => void parsed.push(message);
  subscribe('http.server.request.start', count);
  onTestFinished(() => void unsubscribe('http.server.request.start', count));
  const flood = connect(port, '127.0.0.1').resume();
  flood.write(REQUEST.repeat(2_000));
  // The connection is reset or closed, depending on whether the listener had read everything.
  await Promise.allSettled([once(flood, 'close')]);
  expect([handled, parsed.length]).toEqual([16, 17]);
});
