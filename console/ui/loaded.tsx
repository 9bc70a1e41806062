import { Center, Loader } from '@mantine/core';
import type { UseQueryResult } from '@tanstack/react-query';
import { Lock } from 'lucide-react';
import type { ReactNode } from 'react';
import { isDenied } from '../api/request.ts';
import { Empty } from './empty.tsx';
import { ErrorNotice } from './notice.tsx';
import { sentence } from './prose.tsx';

type Props<Data> = {
  readonly query: Pick<UseQueryResult<Data>, 'data' | 'error'>;
  readonly children: (data: Data) => ReactNode;
};

/** Shows the data of a query, or why there is none. If an update fails, the error appears above the earlier data. */
export function Loaded<Data>({ query: { data, error }, children }: Props<Data>) {
  if (error !== null && isDenied(error))
    return (
      <Empty
        icon={Lock}
        title="You may not see this"
      >{`${sentence(error.message)} An administrator can change that.`}</Empty>
    );
  if (data === undefined && error === null)
    return (
      <Center p="xl" role="status" aria-label="Loading">
        <Loader size="sm" />
      </Center>
    );
  return (
    <>
      <ErrorNotice error={error} />
      {data !== undefined && children(data)}
    </>
  );
}
