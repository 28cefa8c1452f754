/** Defines the `egress` section of lastmile.yaml: the forward proxy for the fetcher and the egress process. */

import { z } from 'zod';
import { type Egress, parseNoProxy } from '../../common/http/proxy.ts';

function isProxyUrl(text: string): boolean {
  const url = URL.parse(text);
  return url?.protocol === 'http:' && url.href === `${url.origin}/`;
}

export const egressSchema = z
  .strictObject({
    proxy: z
      .string()
      .max(2048)
      .refine(isProxyUrl, 'must be http://HOST:PORT, without a user, password or path')
      .describe(
        'The `http://HOST:PORT` URL of a proxy that allows `CONNECT`. TLS still terminates at the destination.',
      ),
    no_proxy: z
      .array(
        z
          .string()
          .max(260)
          .refine(
            (entry) => parseNoProxy(entry) !== undefined,
            'must be one domain, IP address or network, such as example.org, 10.0.0.1:443 or 10.0.0.0/8',
          ),
      )
      .max(256)
      .default([])
      .describe(
        'Destinations that are reached directly: domains (with their subdomains), IP addresses or networks, each with an optional port.',
      ),
  })
  .optional()
  .describe(
    'A [forward proxy](../guides/outbound-proxy.md) for JWKS, trust bundles, sinks, webhooks, witnesses and OTLP.',
  );

export function toEgress(egress: z.output<typeof egressSchema>): Egress | undefined {
  return egress && { proxy: egress.proxy, noProxy: egress.no_proxy };
}
