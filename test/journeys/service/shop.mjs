/** A web shop that uses the SDK as the manual says. It has no retries, and no code for rotation or renewal. */

import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { connect } from 'lastmile-client';

const client = await connect({
  profile: 'shop',
  refuseAesEnvelopeV3: true,
  dataKeyCache: { maxAgeMs: 2000, maxUses: 10 },
  // A loaded test machine can miss the default.
  deadlineMs: 30_000,
});

const encode = (bytes) => Buffer.from(bytes).toString('base64url');
const decode = (text) => Buffer.from(text, 'base64url');
const link = (id) => ({ key: 'shop/links', message: `/downloads/${id}` });
const cookie = (id) => ({ key: 'shop/cookies', message: `cart=${id}` });
const field = (id) => ({ key: 'shop/fields', associatedData: `order-${id}` });

let jwks = { keys: [] };

const routes = {
  '/jwks.json': () => jwks,

  '/identity': () => client.identity(),

  '/orders': async ({ id, card }) => {
    const results = await Promise.all([
      client.signJwt({ key: 'shop/tokens', claims: { sub: id }, lifetimeSeconds: 3600 }),
      client.sign(link(id)),
      client.mac(cookie(id)),
      client.seal({ ...field(id), plaintext: card }),
    ]);
    const [{ jwt }, { signature }, { mac }, { ciphertext }] = results;
    return {
      id,
      jwt,
      signature: encode(signature),
      mac: encode(mac),
      ciphertext: encode(ciphertext),
      versions: results.map(({ version }) => version),
    };
  },

  '/check': async ({ id, signature, mac, ciphertext }) => {
    const [signed, authenticated, opened] = await Promise.all([
      client.verify({ ...link(id), signature: decode(signature) }),
      client.verifyMac({ ...cookie(id), mac: decode(mac) }),
      client.open({ ...field(id), ciphertext: decode(ciphertext) }),
    ]);
    return {
      link: signed.valid,
      cookie: authenticated.valid,
      card: new TextDecoder().decode(opened.plaintext),
      versions: [signed.version, authenticated.version, opened.version],
    };
  },
};

const server = createServer(async (request, response) => {
  try {
    response.end(JSON.stringify(await routes[request.url](await json(request))));
  } catch (error) {
    response.writeHead(500).end(`${error.reason}: ${error.message}`);
  }
});
// Otherwise a stalled test could reuse a connection just as the server closes it.
server.keepAliveTimeout = 0;
server.listen(0, '127.0.0.1', () => process.stdout.write(`listening on ${server.address().port}.\n`));

for await (const { keys } of client.watchKeys({ keys: ['shop/tokens'], accepts: ['ES256'] })) {
  jwks = { keys: keys.flatMap(({ versions }) => versions.flatMap((version) => version.jwks)) };
}
