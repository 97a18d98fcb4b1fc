import type { Client, Request } from './request.ts';

/**
 * A client that stands in for another. It must declare every member of `Client`, if only as `undefined`, so
 * it can't drop a callback by accident.
 */
export type ClientWrapper = { readonly [Name in keyof Required<Client>]: Client[Name] };

/** Base class for making requests on behalf of a client, with that client's identity and permissions. */
export abstract class ClientDelegate {
  protected readonly client: Client;

  constructor(client: Client) {
    this.client = client;
  }

  get remoteAddress(): string {
    return this.client.remoteAddress ?? '';
  }

  get name(): string {
    return this.client.name ?? '';
  }

  get userName(): string | undefined {
    return this.client.userName;
  }

  get mayNeedPassword(): boolean {
    return this.client.mayNeedPassword === true;
  }

  permitted(request: Request): Request {
    return this.client.permitted?.(request) ?? request;
  }

  allocated(bytes: number): void {
    this.client.allocated?.(bytes);
  }
}
