import type { Runner } from '../../common/collections.ts';
import { BaseKeyed } from '../../common/keyed.ts';
import type { Scope } from '../../common/scope.ts';
import * as classes from '../../common/sync-collections.ts';

/** The methods for collections that `View` and `Transaction` share. The key need not exist yet. */
export abstract class Keyed<V, In> extends BaseKeyed<'sync', V, In> {
  /** @internal */
  constructor(scope: Scope<V, In>, runner: Runner<'sync'>) {
    super(scope, runner, classes);
  }
}
