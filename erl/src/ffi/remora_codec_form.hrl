%% One constructor, as it is read or as it is written. This is `Form' of remora/internal/shape.
-record(form, {constructor :: term(),
               arity :: non_neg_integer(), % So many elements follow the constructor in the tuple.
               labels :: [binary()], % Only the required fields have theirs here.
               fields :: [remora_codec_shape:shape()],
               style :: positional | labelled | with_optional}).

%% A constructor's optional fields follow the others, as {?OPTIONAL, #{Label => Value}}. This is a
%% stored format.
-define(OPTIONAL, '$optional').
