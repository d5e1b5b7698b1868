#!/usr/bin/env escript
%% Writes emqx_authn_mnesia: a backup of a table with EMQX's records, made by Mnesia as EMQX asks for it.
main(_) ->
    Table = emqx_authn_mnesia,
    ok = mnesia:start(),
    {atomic, ok} = mnesia:create_table(Table, [{type, ordered_set}, {record_name, user_info},
                                               {attributes, [user_id, password_hash, salt, is_superuser]}]),
    Add = fun(Chain, Name, IsSuperuser) ->
        Salt = <<"0123456789abcdef">>,
        Hash = string:lowercase(binary:encode_hex(crypto:hash(sha256, ["pw-", Name, Salt]))),
        ok = mnesia:dirty_write(Table, {user_info, {Chain, Name}, Hash, Salt, IsSuperuser})
    end,
    Add('mqtt:global', <<"ann">>, true),
    Add('mqtt:global', <<"jürgen"/utf8>>, false),
    Add('tcp:inside', <<"local">>, false),
    {ok, Table, _} = mnesia:activate_checkpoint([{name, Table}, {min, [Table]}, {ram_overrides_dump, true}]),
    ok = mnesia:backup_checkpoint(Table, atom_to_list(Table)).
