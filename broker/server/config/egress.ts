/** Defines the `egress` section of lastmile.yaml: the forward proxy for the fetcher and the egress process. */

import { z } from 'zod';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, setting } from '../../common/config/setting.ts';
import { type Egress, parseNoProxy } from '../../common/http/proxy.ts';

function isProxyUrl(text: string): boolean {
  const url = URL.parse(text);
  return url?.protocol === 'http:' && url.href === `${url.origin}/`;
}

const proxyUrl = z
  .string()
  .max(2048)
  .refine(isProxyUrl, 'must be http://HOST:PORT, without a user, password or path');

const noProxy = z
  .array(
    z
      .string()
      .max(260)
      .refine(
        (entry) => parseNoProxy(entry) !== undefined,
        'must be one domain, IP address or network, such as example.org, 10.0.0.1:443 or 10.0.0.0/8',
      ),
  )
  .max(256);

const egress = group({
  proxy: setting(proxyUrl, {
    description:
      'The `http://HOST:PORT` URL of a proxy that allows `CONNECT`. TLS still terminates at the destination.',
    reload: LIVE,
    security: rules.PUBLIC_ENDPOINT,
  }),
  no_proxy: setting(noProxy.default([]), {
    description:
      'Destinations that are reached directly: domains (with their subdomains), IP addresses or networks, each with an optional port.',
    reload: LIVE,
    security: rules.ANY_MEMBER,
  }),
});

export const egressSchema = setting(egress.optional(), {
  description:
    'A [forward proxy](../guides/outbound-proxy.md) for JWKS, trust bundles, sinks, webhooks, witnesses and OTLP.',
  reload: LIVE,
  security: rules.ANY,
});

export function toEgress(egress: z.output<typeof egressSchema>): Egress | undefined {
  return egress && { proxy: egress.proxy, noProxy: egress.no_proxy };
}
